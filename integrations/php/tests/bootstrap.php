<?php

declare(strict_types=1);

// The tests also run with a distribution's PHPUnit, without `composer install`.
spl_autoload_register(static function (string $class): void {
    if (preg_match('/^Raftcached\\\\Session\\\\(Tests\\\\)?(\w+)$/', $class, $match) === 1) {
        require __DIR__ . ($match[1] === '' ? '/../src' : '') . "/$match[2].php";
    }
});
