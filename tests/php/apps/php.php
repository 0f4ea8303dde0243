<?php

// An application that knows nothing of its session handler.
require 'Shop.php';

if ($_SERVER['REQUEST_URI'] === '/plain') {
    exit;
}
if (isset($_GET['lifetime'])) {
    ini_set('session.gc_maxlifetime', $_GET['lifetime']);
}
setcookie('theme', 'dark');
if (!session_start($_GET['start'] ?? [])) {
    http_response_code(503);
    exit;
}
echo App\Shop::page([
    'get' => fn ($name) => $_SESSION[$name] ?? null,
    'set' => function ($name, $value) {
        $_SESSION[$name] = $value;
    },
    'rotate' => fn () => session_regenerate_id(true),
    'copy' => fn () => session_regenerate_id(),
    'logout' => fn () => session_unset() && session_destroy(),
    'flash' => fn ($text) => $_SESSION['flash'] = $text,
    'flashed' => fn () => [$_SESSION['flash'] ?? null, $_SESSION['flash'] = null][0],
    'close' => fn () => session_write_close(),
    'start' => fn () => session_start(),
    'abort' => fn () => session_abort(),
    'reset' => fn () => session_reset(),
    'newid' => fn () => strlen(session_create_id()),
    'pid' => fn () => [file_put_contents('var/new', getmypid()), rename('var/new', 'var/worker')],
    'job' => fn () => exec('sleep 600 > /dev/null 2>&1 & echo $! > var/job'),
    'sockets' => fn () => function_exists('socket_recvmsg'),
    'exit' => fn () => exit('{}'),
    'status' => fn ($status) => http_response_code((int) $status),
    'redirect' => fn () => header('Location: /thanks'),
    'stream' => fn () => [session_write_close(), App\Shop::stream(), exit],
    'print' => fn ($len) => print(str_repeat(' ', $len)),
    'flush' => fn () => [ob_get_level() && ob_flush(), flush()],
    'trim' => fn () => ob_start(fn ($output) => trim($output)),
    'callback' => fn () => ob_start(fn ($output) => [$_SESSION['cart'][] = 'late', $output][1]),
    'empty' => fn () => $_SESSION = [],
    'resend' => fn () => setcookie(session_name(), session_id()),
    'id' => fn () => session_id(),
    'finish' => fn () => [print('{}'), fastcgi_finish_request()],
    'exhaust' => function () {
        ini_set('memory_limit', '4M');
        while (true) {
            $GLOBALS['chain'] = [$GLOBALS['chain'] ?? null];
        }
    },
    'spin' => function () {
        set_time_limit(1);
        while (true) {
            md5('');
        }
    },
    'shutdown' => fn () => register_shutdown_function(fn () => $_SESSION['cart'][] = 'shutdown'),
    'destructor' => fn () => $GLOBALS['one'] = $GLOBALS['two'] = new class {
        public function __destruct()
        {
            $_SESSION['cart'][] = 'destructor';
        }
    },
], $_GET['do'] ?? '');
