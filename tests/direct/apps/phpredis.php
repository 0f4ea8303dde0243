<?php
// Counts a click for each session on standard input, with PHP's own sessions. It avoids `echo`,
// after which no session starts.

// SETTINGS

while ($session = trim(fgets(STDIN))) {
    try {
        session_id($session);
        guard_session('session_start');
        $reply = $_SESSION['clicks'] = ($_SESSION['clicks'] ?? 0) + 1;
        guard_session('session_write_close');
    } catch (Throwable $error) {
        error_log($error->getMessage());
        session_abort();
        $reply = 'error';
    }
    fwrite(STDOUT, "$session $reply\n");
}
