<?php
// Refreshes and releases a lock of Laravel that is held, stolen or expired. The lock's classes come
// from the directory in the first argument, because the installed version may have no `refresh`.

require 'Illuminate/Redis/autoload.php';
foreach (['LuaScripts', 'Lock', 'RedisLock'] as $class) {
    require "$argv[1]/usr/share/php/Illuminate/Cache/$class.php";
}

$client = new Redis();
$client->connect('127.0.0.1', (int) $argv[2]);
$connection = new Illuminate\Redis\Connections\PhpRedisConnection($client);
foreach (['EXPIRE lock 7200', 'SET lock thief EX 7200', 'DEL lock'] as $event) {
    foreach ([null, 3600, 0] as $seconds) {
        $lock = new Illuminate\Cache\RedisLock($connection, 'lock', 5 * 3600);
        $lock->acquire() || exit(1);
        $client->rawCommand(...explode(' ', $event));
        [$done, $ttl] = [$lock->refresh($seconds), $client->ttl('lock')];
        $hours = $ttl < 0 ? $ttl : round($ttl / 3600);
        echo json_encode([$event, $seconds, $done, $hours, $lock->release(), $client->del('lock')]), "\n";
    }
}
