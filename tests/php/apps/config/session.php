<?php

return [
    'driver' => env('SESSION_DRIVER'),
    'store' => env('SESSION_STORE'),
    'lifetime' => env('SESSION_LIFETIME', 120),
    'encrypt' => isset($_GET['encrypt']),
    'files' => base_path('var'),
    'expire_on_close' => false,
    'cookie' => 'PHPSESSID',
    'path' => '/',
    'domain' => null,
    'secure' => false,
    'lottery' => [2, 100],
];
