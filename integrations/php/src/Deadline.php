<?php

declare(strict_types=1);

namespace Raftcached\Session;

/**
 * A point in time on the monotonic clock.
 *
 * @internal
 */
final class Deadline
{
    private float $atS;

    public function __construct(int $afterS)
    {
        $this->atS = hrtime(true) / 1e9 + $afterS;
    }

    public function remainingS(): float
    {
        return $this->atS - hrtime(true) / 1e9;
    }

    /** Sleeps before another attempt, or returns false if the time is up. */
    public function pause(int $pauseUs): bool
    {
        if ($this->remainingS() <= 0) {
            return false;
        }
        usleep($pauseUs);
        return true;
    }
}
