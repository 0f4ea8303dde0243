<?php

// Symfony's default storage, which wraps PHP's files handler.
require 'Symfony/Component/HttpFoundation/autoload.php';

$session = new Symfony\Component\HttpFoundation\Session\Session();
echo $session->get('user', 'guest');
$session->save();
