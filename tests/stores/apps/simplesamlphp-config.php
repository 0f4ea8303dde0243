<?php
$config = [
    'baseurlpath' => '/',
    'secretsalt' => 'for tests',
    'timezone' => 'UTC',
    'logging.handler' => 'errorlog',
    'session.cookie.secure' => false,
];

// PAGE settings

if (!empty($_COOKIE['lifetime'])) {
    $config['session.duration'] = (int) $_COOKIE['lifetime'];
}
