<?php
// A wiki whose pages count clicks in MediaWiki's session.
require getenv('MW_INSTALL_PATH') . '/includes/WebStart.php';

$session = RequestContext::getMain()->getRequest()->getSession();
require __DIR__ . '/backend.php';
$page = parse_url($_SERVER['REQUEST_URI'], PHP_URL_PATH);
if ($page === '/login') {
    // What a login does to the session.
    $session->resetId();
}
if ($page === '/logout') {
    $session->clear();
} elseif ($page !== '/read') {
    $session->set('clicks', $session->get('clicks', 0) + 1);
}
$session->persist();
$session->save();
echo $session->get('clicks');
