<?php

declare(strict_types=1);

namespace Raftcached\Session;

/**
 * How long a session may be idle. Its item gets some slack, so that few pages need to refresh it.
 *
 * @internal
 */
final class Lifetime
{
    private const SLACK_MAX_S = 60;
    /** memcached takes a larger exptime for a date. */
    private const RELATIVE_MAX_S = 30 * 86400;
    private const DATE_MAX = 0x7fffffff;

    /** 0 means no expiry. */
    public int $seconds;

    public function __construct(int $seconds)
    {
        $this->seconds = max(0, min($seconds, self::DATE_MAX - self::SLACK_MAX_S));
    }

    /** The lifetime of a session whose cookie has not come back yet. */
    public function first(Options $options): self
    {
        $first = $options->firstTtlS;
        $isShorter = $first > 0 && ($this->seconds === 0 || $first < $this->seconds);
        return $isShorter ? new self($first) : $this;
    }

    public function ttl(): int
    {
        return $this->seconds + min(intdiv($this->seconds + 19, 20), self::SLACK_MAX_S);
    }

    public function exptime(): int
    {
        $ttl = $this->ttl();
        return $ttl <= self::RELATIVE_MAX_S ? $ttl : (int) min(time() + $ttl, self::DATE_MAX);
    }

    /** Whether less than `$share` of the lifetime is left. A null `$expiry` means never. */
    public function needsRefresh(?Deadline $expiry, float $share): bool
    {
        if ($expiry === null) {
            return $this->seconds > 0;
        }
        return $this->seconds === 0 || $expiry->remainingS() < $this->seconds * $share;
    }
}
