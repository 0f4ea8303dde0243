<?php
// Pages that count clicks in SimpleSAMLphp's session. As in SimpleSAMLphp's own pages, nothing
// calls save(): the session is stored when the output begins.
use SimpleSAML\Session;

require '/usr/share/simplesamlphp/www/_include.php';

$session = Session::getSessionFromRequest();
$clicks = $session->getData('shop', 'clicks');
require __DIR__ . '/backend.php';
$page = parse_url($_SERVER['REQUEST_URI'], PHP_URL_PATH);
if ($page === '/login') {
    $session->doLogin('shop', ['Attributes' => []]);
}
if ($page === '/large') {
    $session->setData('shop', 'large', random_bytes(2 << 20));
    SimpleSAML\Utils\HTTP::redirectTrustedURL('/');
} elseif ($page === '/logout') {
    $session->doLogout('shop');
    $session->deleteData('shop', 'clicks');
} elseif ($page !== '/read') {
    $session->setData('shop', 'clicks', ++$clicks, Session::DATA_TIMEOUT_SESSION_END);
}
echo $clicks;
