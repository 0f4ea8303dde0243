<?php
// Makes the page slow, see SlowPage in slow/browser.py.
if (isset($_COOKIE['backend'])) {
    fread(fsockopen('127.0.0.1', (int) $_COOKIE['backend']), 1);
}
