<?php
// An application with the session handler of phpredis, whose pages count clicks.

// REDIS_PAGE redis-guard

ini_set('display_errors', '0');
if (isset($_COOKIE['lifetime'])) {
    ini_set('session.gc_maxlifetime', $_COOKIE['lifetime']);
}
$page = parse_url($_SERVER['REQUEST_URI'], PHP_URL_PATH);
guard_session('session_start');
require __DIR__ . '/backend.php';
if ($page === '/login') {
    guard_session(fn () => session_regenerate_id(true));
} elseif ($page === '/large') {
    $_SESSION['large'] = random_bytes(2 << 20);
} elseif ($page === '/locked') {
    // Without the lock, parallel requests would overlap here.
    usleep(50_000);
}
if ($page !== '/read') {
    $_SESSION['clicks'] = ($_SESSION['clicks'] ?? 0) + 1;
}
$clicks = $_SESSION['clicks'] ?? null;
guard_session($page === '/logout' ? 'session_destroy' : 'session_write_close');
echo $clicks;
