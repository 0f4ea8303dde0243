<?php

declare(strict_types=1);

namespace Raftcached\Session;

/**
 * An item that excludes other pages until it is released or expires. Its value is a random token,
 * by which the owner recognises it after a lost reply.
 *
 * @internal
 */
final class Lock
{
    private const PAUSE_MIN_US = 2000;
    private const PAUSE_MAX_US = 50000;

    private Pipeline $pipeline;
    private string $key;
    private string $token;
    /** Set while the lock is held. */
    private ?string $casUnique = null;

    public function __construct(Pipeline $pipeline, string $key)
    {
        $this->pipeline = $pipeline;
        $this->key = $key;
        $this->token = bin2hex(random_bytes(16));
    }

    public function isHeld(): bool
    {
        return $this->casUnique !== null;
    }

    /**
     * Tries once to take the lock, and then runs `$reads` in the same round trip.
     *
     * @return Reply[] the replies to `$reads`
     */
    public function acquireBefore(int $ttlS, string ...$reads): array
    {
        $add = "add $this->key 0 $ttlS " . strlen($this->token) . "\r\n$this->token";
        $replies = $this->pipeline->run($add, "mg $this->key v c", ...$reads);
        if ($replies[1]->value === $this->token) {
            $this->casUnique = $replies[1]->flag('c');
        } else {
            $replies[0]->expect('STORED', 'NOT_STORED');
            $replies[1]->expect('VA', 'EN');
        }
        return array_slice($replies, 2);
    }

    /** Polls with reads, because even a refused `add` costs the cluster a log entry. */
    public function waitUntilFree(Deadline $deadline): void
    {
        $pauseUs = self::PAUSE_MIN_US;
        while ($deadline->pause(random_int($pauseUs >> 1, $pauseUs))) {
            $reply = $this->pipeline->run("mg $this->key v")[0];
            if ($reply->expect('VA', 'EN') === 'EN' || $reply->value === $this->token) {
                return;
            }
            $pauseUs = min(2 * $pauseUs, self::PAUSE_MAX_US);
        }
        throw new StoreException(
            'another page still locks the session: close it before slow work, or raise `lock_wait`'
        );
    }

    /**
     * Runs `$commands`, and then releases the lock in the same round trip, if it is held.
     *
     * @return Reply[] the replies to `$commands`
     */
    public function releaseAfter(string ...$commands): array
    {
        if ($this->casUnique === null) {
            return $this->pipeline->run(...$commands);
        }
        $commands[] = "md $this->key C$this->casUnique";
        $replies = $this->pipeline->run(...$commands);
        $this->casUnique = null;
        $reply = $replies[count($replies) - 1];
        if ($reply->isError()) {
            $reason = $reply->toException()->getMessage();
            error_log("raftcached: a session may stay locked until its lock expires: $reason");
        }
        return array_slice($replies, 0, -1);
    }
}
