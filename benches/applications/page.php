<?php

// A page with a locked session. run.sh describes the request and the reply.
// With `&read` after the request, the page leaves its session unchanged.

declare(strict_types=1);

session_start();
$workBegan = microtime(true);
usleep((int) $_SERVER['QUERY_STRING']);
$count = $_SESSION['count'] ?? 0;
if (!isset($_GET['read'])) {
    $count++;
    $_SESSION = ['count' => $count, 'data' => random_bytes(676)];
}
$workS = microtime(true) - $workBegan;
session_write_close();
// The request's time includes loading the handler.
$spentS = microtime(true) - $_SERVER['REQUEST_TIME_FLOAT'] - $workS;
printf('%s %d %d;', session_id(), $count, (int) ($spentS * 1e6));
