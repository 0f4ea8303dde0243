<?php
// An application with Symfony's sessions, whose pages count clicks.
use App\Sessions;
use Symfony\Component\HttpFoundation\Session\Session;
use Symfony\Component\HttpFoundation\Session\Storage\NativeSessionStorage;

require 'Symfony/Component/HttpFoundation/autoload.php';
require 'Sessions.php';

if (isset($_COOKIE['lifetime'])) {
    ini_set('session.gc_maxlifetime', $_COOKIE['lifetime']);
}
ini_set('display_errors', '0');
$session = new Session(new NativeSessionStorage([], new Sessions()));
$session->start();
require __DIR__ . '/backend.php';
$page = parse_url($_SERVER['REQUEST_URI'], PHP_URL_PATH);
if ($page === '/login') {
    $session->migrate(true);
}
if ($page === '/logout') {
    $session->invalidate();
} elseif ($page !== '/read') {
    $session->set('clicks', $session->get('clicks', 0) + 1);
}
$clicks = $session->get('clicks');
$session->save();
echo $clicks;
