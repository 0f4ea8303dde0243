<?php
// One request of one user: counts in the session, as an application that notices its failures.
//
// When the session handler fails, PHP only warns and goes on: session_write_close() returns true
// even if nothing was written. An application that ignores the warning answers 200 for a change
// that is lost. This one turns every warning of the handler into 503, so that a balancer tries
// elsewhere and the user keeps the session.

ini_set('display_errors', '0');
$warnings = [];
set_error_handler(function (int $level, string $message) use (&$warnings): bool {
    $warnings[] = $message;
    return true;
});

function refuse(string $step, array $warnings): never
{
    // The cookie of an empty session must not reach the user.
    header_remove('Set-Cookie');
    http_response_code(503);
    exit($step . ': ' . implode(' | ', array_unique($warnings)));
}

try {
    $started = session_start();
} catch (Error $error) {
    // For a new session, PHP throws instead of warning.
    refuse('start', [$error->getMessage()]);
}
if (!$started || $warnings) {
    refuse('start', $warnings);
}
// The tests make a page slow here.
require __DIR__ . '/backend.php';
$counter = ($_SESSION['counter'] ?? 0) + 1;
$_SESSION['counter'] = $counter;
$_SESSION['payload'] ??= bin2hex(random_bytes(512));
// Work, done while the session is locked: without it no node would ever die inside a request.
usleep(5000);
if (!session_write_close() || $warnings) {
    refuse('write', $warnings);
}
header('Content-Type: text/plain');
$page = session_id() . ',' . $counter;
// Without a length, a server that is killed after the headers seems to have sent an empty page.
header('Content-Length: ' . strlen($page));
echo $page;
