<?php

// An application with its own handler, on a PHP that prepends ours.
$file = fn ($id) => __DIR__ . "/var/$id";
$load = fn ($id) => is_file($file($id)) ? file_get_contents($file($id)) : '';
$store = fn ($id, $data) => file_put_contents($file($id), $data) !== false;
$delete = fn ($id) => unlink($file($id));
if ($_COOKIE['style'] === 'functions') {
    $yes = fn () => true;
    // PHP 8.4 deprecates this form, which Roundcube uses.
    @session_set_save_handler($yes, $yes, $load, $store, $delete, $yes);
} else {
    session_set_save_handler(new class implements SessionHandlerInterface {
        public function open($path, $name): bool
        {
            return true;
        }

        public function close(): bool
        {
            return true;
        }

        public function read($id): string
        {
            return $GLOBALS['load']($id);
        }

        public function write($id, $data): bool
        {
            return $GLOBALS['store']($id, $data);
        }

        public function destroy($id): bool
        {
            return $GLOBALS['delete']($id);
        }

        public function gc($lifetime): int
        {
            return 0;
        }
    });
}
require 'php.php';
