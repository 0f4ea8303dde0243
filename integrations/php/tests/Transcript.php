<?php

declare(strict_types=1);

namespace Raftcached\Session\Tests;

use PHPUnit\Framework\Assert;
use Raftcached\Session\Pipeline;
use Raftcached\Session\Reply;

/**
 * Expects round trips of the form `COMMAND; COMMAND => REPLY; REPLY`. A value follows a `|`,
 * TOKEN stands for the lock's token, and `again` marks the reply to a repeated command.
 */
final class Transcript implements Pipeline
{
    public array $left;

    public function __construct(array $roundTrips)
    {
        $this->left = $roundTrips;
    }

    public function run(string ...$commands): array
    {
        if ($commands === []) {
            return [];
        }
        $sent = str_replace("\r\n", '|', implode('; ', $commands));
        $token = preg_match('/[\da-f]{32}/', $sent, $match) ? $match[0] : 'TOKEN';
        $next = str_replace('TOKEN', $token, array_shift($this->left) ?? 'nothing => ');
        [$expected, $replies] = explode(' => ', $next);
        Assert::assertSame($expected, $sent);
        return array_map(static function (string $text): Reply {
            [$line, $value] = explode('|', "$text|");
            $reply = new Reply($line);
            $reply->value = $value;
            $reply->isRepeated = strpos($line, ' again') !== false;
            return $reply;
        }, explode('; ', $replies));
    }
}
