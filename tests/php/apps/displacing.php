<?php

// An application that puts PHP's files handler in place of ours.
if ($_COOKIE['style'] === 'setting') {
    ini_set('session.save_handler', 'files');
} else {
    session_set_save_handler(new class extends SessionHandler {
        public function read($id): string
        {
            return (string) parent::read($id);
        }
    });
}
if (isset($_COOKIE['own'])) {
    session_save_path(__DIR__ . '/var');
}
require 'php.php';
