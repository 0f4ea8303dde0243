<?php

use Symfony\Component\HttpFoundation\Request;

require 'Symfony/Bundle/FrameworkBundle/autoload.php';
require_once 'Symfony/Component/Yaml/autoload.php';
if (is_file('security.yaml')) {
    require_once 'Symfony/Bundle/SecurityBundle/autoload.php';
}
require 'vendor/autoload.php';

$kernel = new App\Kernel('prod', false);
$request = Request::createFromGlobals();
if (isset($_GET['before'])) {
    // A long-running worker has served another visitor before.
    $_COOKIE = [];
    $kernel->handle(Request::create("/?do=$_GET[before]"));
}
$kernel->terminate($request, $kernel->handle($request)->send());
