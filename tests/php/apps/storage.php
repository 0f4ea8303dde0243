<?php

// Symfony's default storage, which wraps PHP's files handler.
require 'Symfony/Component/HttpFoundation/autoload.php';
// Symfony needs this on PHP 7, and Debian's package leaves it out.
if (PHP_VERSION_ID < 80000) {
    require 'Symfony/Polyfill/Php80/autoload.php';
}

$session = new Symfony\Component\HttpFoundation\Session\Session();
echo $session->get('user', 'guest');
$session->save();
