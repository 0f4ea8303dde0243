<?php

declare(strict_types=1);

namespace Raftcached\Session\Tests;

use PHPUnit\Framework\Assert;
use Raftcached\Session\Connection;
use Raftcached\Session\Pipeline;
use Raftcached\Session\Reply;

/**
 * Expects round trips of the form `COMMAND; COMMAND => REPLY; REPLY`. A value follows a `|`,
 * TOKEN stands for the lock's last token, and `again` marks the reply to a repeated command.
 * Commands whose replies are not awaited follow a `&`. In commands on markers, `#` is any digest.
 */
final class Transcript implements Pipeline
{
    public array $left;

    private string $token = 'TOKEN';

    public function __construct(array $roundTrips)
    {
        $this->left = $roundTrips;
    }

    public function run(string ...$commands): array
    {
        return $commands === [] ? [] : $this->expect(implode('; ', $commands));
    }

    public function runFresh(\Closure $compose, string ...$commands): array
    {
        return $this->run($compose(), ...$commands);
    }

    public function runAndLeave(Connection $holder, array $commands, array $trailer): array
    {
        return $this->expect(ltrim(implode('; ', $commands) . ' & ' . implode('; ', $trailer)));
    }

    private function expect(string $commands): array
    {
        $sent = str_replace("\r\n", '|', $commands);
        if (strpos($sent, 'raftcached:') !== false) {
            $sent = preg_replace('/[\da-f]{32}/', '#', $sent);
        } elseif (preg_match('/[\da-f]{32}/', $sent, $match) === 1) {
            Assert::assertNotSame($this->token, $match[0], 'each attempt needs a new token');
            $this->token = $match[0];
        }
        $next = str_replace('TOKEN', $this->token, array_shift($this->left) ?? 'nothing => ');
        [$expected, $replies] = explode(' => ', $next);
        Assert::assertSame($expected, $sent);
        return array_map(static function (string $text): Reply {
            [$line, $value] = explode('|', "$text|");
            $reply = new Reply($line);
            $reply->value = $value;
            $reply->isRepeated = strpos($line, ' again') !== false;
            $reply->connection = new Connection(STDIN);
            return $reply;
        }, array_filter(explode('; ', $replies)));
    }
}
