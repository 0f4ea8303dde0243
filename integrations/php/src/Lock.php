<?php

declare(strict_types=1);

namespace Raftcached\Session;

/**
 * An item that excludes other pages.
 *
 * A lock without a TTL is held by its connection: the endpoint renews the item, and deletes it when
 * the client closes. A server that cannot hold locks ignores the request to do so, and stores the
 * item for FALLBACK_TTL_S.
 *
 * The value is a token. Each attempt has its own, because the endpoint deletes a closed
 * connection's lock by its token. The tokens of one object begin alike, so that it recognises what
 * an attempt without a reply has left behind.
 *
 * @internal
 */
final class Lock
{
    private const FALLBACK_TTL_S = 30;
    private const PAUSE_FIRST_US = 2000;
    /** The longest pause while the lock passes from page to page. */
    private const PAUSE_BUSY_US = 16000;
    private const PAUSE_MAX_US = 100000;
    /** Behind one slow page, a pause grows to this share of the time spent waiting for it. */
    private const PAUSE_SHARE = 0.05;

    private Pipeline $pipeline;
    private string $key;
    private ?int $ttlS;
    private int $waitS;
    private string $tokenPrefix;
    private int $attemptCount = 0;
    private int $refusalCount = 0;
    private int $pauseUs = self::PAUSE_FIRST_US;
    /** Set while this page has the lock. */
    private ?string $casUnique = null;
    /** The connection that holds the lock. This reference keeps it open after an error. */
    private ?Connection $holder = null;

    public function __construct(Pipeline $pipeline, string $key, ?int $ttlS, int $waitS)
    {
        $this->pipeline = $pipeline;
        $this->key = $key;
        $this->ttlS = $ttlS;
        $this->waitS = $waitS;
        $this->tokenPrefix = bin2hex(random_bytes(12));
    }

    public function isAcquired(): bool
    {
        return $this->casUnique !== null;
    }

    /**
     * Takes the lock unless another page has it, and then runs `$reads` in the same round trip.
     *
     * @return Reply[] the replies to `$reads`
     */
    public function acquireBefore(string ...$reads): array
    {
        $replies = $this->attempt($reads);
        $mayBeOwn = $this->refusalCount < $this->attemptCount;
        if (!$this->isAcquired() && $mayBeOwn && $this->findRival() === null) {
            return $this->attempt($reads);
        }
        return $replies;
    }

    /**
     * Like `acquireBefore`, but waits for the lock first.
     *
     * @param \Closure $onNewRival runs whenever the lock has passed to yet another page
     * @return Reply[] the replies to `$reads`
     */
    public function awaitBefore(\Closure $onNewRival, string ...$reads): array
    {
        $deadline = new Deadline($this->waitS);
        do {
            $this->waitUntilFree($deadline, $onNewRival);
            $replies = $this->attempt($reads);
        } while (!$this->isAcquired());
        return $replies;
    }

    /**
     * Runs `$commands`, and then releases the lock in the same round trip, if this page has it.
     *
     * @param string[] $commands
     * @param string ...$unheeded commands before the release, whose replies do not matter
     * @return Reply[] the replies to `$commands`
     */
    public function releaseAfter(array $commands = [], string ...$unheeded): array
    {
        $release = $this->casUnique === null ? [] : ["md $this->key C$this->casUnique"];
        $trailer = [...$unheeded, ...$release];
        // Where pages may not wait, the next one must not meet a release that is still in flight.
        $replies = $this->holder === null || $this->waitS === 0
            ? $this->pipeline->run(...$commands, ...$trailer)
            : $this->pipeline->runAndLeave($this->holder, $commands, $trailer);
        $this->casUnique = null;
        $this->holder = null;
        $reply = $replies[count($commands) + count($unheeded)] ?? null;
        if ($reply !== null && $reply->isError()) {
            $reason = $reply->toException()->getMessage();
            error_log("raftcached: a session may stay locked until its lock expires: $reason");
        }
        return array_slice($replies, 0, count($commands));
    }

    /**
     * @param string[] $reads
     * @return Reply[]
     */
    private function attempt(array $reads): array
    {
        $replies = $this->pipeline->runFresh(function (): string {
            $token = sprintf('%s%08x', $this->tokenPrefix, $this->attemptCount++);
            $lifetime = $this->ttlS === null ? self::FALLBACK_TTL_S . ' Lhold' : $this->ttlS;
            return "ms $this->key " . strlen($token) . " ME c T$lifetime\r\n$token";
        }, ...$reads);
        $reply = $replies[0];
        if ($reply->expect('HD', 'NS') === 'HD') {
            $this->casUnique = $reply->flag('c');
            $this->holder = $reply->hasFlag('L') ? $reply->connection : null;
        } else {
            $this->refusalCount++;
        }
        return array_slice($replies, 1);
    }

    /** Polls with reads, because even a refused attempt costs the cluster a log entry. */
    private function waitUntilFree(Deadline $deadline, \Closure $onNewRival): void
    {
        $rival = null;
        $waitedUs = 0;
        while ($deadline->pause(random_int($this->pauseUs >> 2, $this->pauseUs))) {
            $previous = $rival;
            $rival = $this->findRival();
            $waitedUs = $rival === $previous ? $waitedUs + $this->pauseUs : 0;
            $limitUs = max(self::PAUSE_BUSY_US, (int) ($waitedUs * self::PAUSE_SHARE));
            $this->pauseUs = min(2 * $this->pauseUs, $limitUs, self::PAUSE_MAX_US);
            if ($rival === null) {
                return;
            }
            if ($rival !== $previous) {
                $onNewRival();
            }
        }
        throw new StoreException(
            'another page still locks the session: close it before slow work, or raise `lock_wait`'
        );
    }

    /** Returns the cas unique of another page's lock. Deletes a lock that this object has left. */
    private function findRival(): ?string
    {
        $reply = $this->pipeline->run("mg $this->key v c")[0];
        if ($reply->expect('VA', 'EN') === 'EN') {
            return null;
        }
        if (strpos($reply->value, $this->tokenPrefix) !== 0) {
            return $reply->flag('c');
        }
        $this->pipeline->run("md $this->key C{$reply->flag('c')}")[0]->expect('HD', 'NF', 'EX');
        return null;
    }
}
