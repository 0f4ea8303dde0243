<?php

declare(strict_types=1);

namespace Raftcached\Session;

/**
 * Connects on demand, and repeats commands whose outcome is unknown.
 *
 * @internal
 */
final class Client implements Pipeline
{
    private const OUTCOME_UNKNOWN = 'SERVER_ERROR timed out, outcome unknown';
    /** With the exptime -1, a server that needs no password keeps none as an item. */
    private const LOGIN = 'set raftcached:login 0 -1 ';
    private const RETRY_PAUSE_US = 50000;

    private Options $options;
    private ?Connection $idle = null;

    public function __construct(Options $options)
    {
        $this->options = $options;
    }

    /** @return Reply[] */
    public function run(string ...$commands): array
    {
        return $commands === [] ? [] : $this->runQuietly($commands, null, 0);
    }

    /** @return Reply[] */
    public function runFresh(\Closure $compose, string ...$commands): array
    {
        return $this->runQuietly([$compose, ...$commands], null, 0);
    }

    /**
     * @param string[] $commands
     * @param string[] $trailer
     * @return Reply[]
     */
    public function runAndLeave(Connection $holder, array $commands, array $trailer): array
    {
        return $this->runQuietly([...$commands, ...$trailer], $holder, count($trailer));
    }

    /**
     * @param (string|\Closure)[] $commands
     * @return Reply[]
     */
    private function runQuietly(array $commands, ?Connection $holder, int $trailerCount): array
    {
        // Frameworks turn the warnings of sockets into exceptions, which would skip the retry.
        set_error_handler(static fn (): bool => true, E_WARNING | E_NOTICE);
        try {
            return $this->runUntilKnown($commands, $holder, $trailerCount);
        } finally {
            restore_error_handler();
        }
    }

    /**
     * @param (string|\Closure)[] $commands
     * @return Reply[]
     */
    private function runUntilKnown(array $commands, ?Connection $holder, int $trailerCount): array
    {
        $replies = [];
        $sendCount = 0;
        $deadline = null;
        do {
            try {
                $isNew = $this->idle === null || !$this->idle->isOpen();
                $connection = $isNew ? Connection::open($this->options) : $this->idle;
                $sendCount++;
                $rest = array_map(
                    static fn ($command): string => is_string($command) ? $command : $command(),
                    array_slice($commands, count($replies))
                );
                $optionalCount = $connection === $holder ? $trailerCount : 0;
                foreach ($this->exchange($connection, $isNew, $rest, $optionalCount) as $reply) {
                    $reply->isRepeated = $sendCount > 1;
                    $reply->connection = $connection;
                    $replies[] = $reply;
                }
                return $replies;
            } catch (StoreException $error) {
                $failure = new Reply("{$this->options->endpoint}: {$error->getMessage()}");
            }
            $deadline ??= new Deadline($this->options->retryS);
        } while ($deadline->pause(self::RETRY_PAUSE_US));
        return array_pad($replies, count($commands), $failure);
    }

    /**
     * Yields replies up to the first unknown outcome, for which it throws. Does not wait for the
     * last `$optionalCount` replies, and never uses a connection with unread replies again.
     *
     * @param string[] $commands
     * @return \Generator<Reply>
     */
    private function exchange(
        Connection $connection,
        bool $isNew,
        array $commands,
        int $optionalCount
    ): \Generator {
        // PHP's time limit may end this call anywhere, and the session is saved afterwards.
        $this->idle = null;
        $credentials = $this->options->credentials;
        $secret = $isNew && $credentials !== null ? $credentials->reveal() : null;
        $login = $secret === null ? '' : self::LOGIN . strlen($secret) . "\r\n$secret\r\n";
        $connection->send(new Secret($login . implode("\r\n", $commands) . "\r\n"));
        $reply = $secret === null ? null : $connection->receive();
        $isClean = true;
        for ($left = count($commands); $left > 0; $left--) {
            if ($left <= $optionalCount && !$connection->hasReceivedMore()) {
                return;
            }
            // After other errors than SERVER_ERROR, replies no longer correspond to commands.
            if ($reply === null || !$reply->isError() || $reply->code === 'SERVER_ERROR') {
                $reply = $connection->receive();
            }
            if ($reply->line === self::OUTCOME_UNKNOWN) {
                throw new StoreException($reply->line);
            }
            $isClean = $isClean && !$reply->isError();
            yield $reply;
        }
        $this->idle = $isClean ? $connection : null;
    }
}
