<?php

// Prints all that an error tracker could record of a failed start. See TraceTest.

declare(strict_types=1);

use Raftcached\Session\Handler;

require __DIR__ . '/bootstrap.php';

[, $route, $address] = $argv;
ini_set('zend.exception_ignore_args', '0');
ini_set('zend.exception_string_param_max_len', '1000');
ini_set('session.save_path', $route === 'ini' ? $address : '');
if ($route === 'late') {
    echo "output\n";
}
try {
    @Handler::register($route === 'ini' ? null : $address);
    // PHP 7.4 quotes session.save_path in a warning of its own.
    @session_start();
} catch (Throwable $error) {
    fwrite(STDOUT, $error . print_r($error, true) . @var_export($error->getTrace(), true));
}
