<?php
// What a user does besides clicking, see users.py. session.php answers clicks.
if (isset($_COOKIE['lifetime'])) {
    ini_set('session.gc_maxlifetime', $_COOKIE['lifetime']);
}
$page = parse_url($_SERVER['REQUEST_URI'], PHP_URL_PATH);
if ($page === '/') {
    require 'session.php';
    return;
}
if (!@session_start()) {
    http_response_code(503);
    return;
}
require __DIR__ . '/backend.php';
if ($page === '/login') {
    session_regenerate_id(true);
    $_SESSION['counter']++;
}
$counter = $_SESSION['counter'] ?? null;
$page === '/logout' ? session_destroy() : session_write_close();
echo $counter;
