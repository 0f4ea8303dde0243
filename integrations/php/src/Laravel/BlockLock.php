<?php

declare(strict_types=1);

namespace Raftcached\Session\Laravel;

use Raftcached\Session\Lock;

/**
 * The lock of a route with `block()`.
 *
 * @internal
 */
final class BlockLock extends \Illuminate\Cache\Lock
{
    private Lock $lock;
    private \Closure $onRefusal;

    public function __construct(Lock $lock, string $name, int $seconds, \Closure $onRefusal)
    {
        parent::__construct($name, $seconds);
        $this->lock = $lock;
        $this->onRefusal = $onRefusal;
    }

    public function acquire(): bool
    {
        $this->lock->acquireBefore();
        if (!$this->lock->isAcquired()) {
            ($this->onRefusal)();
        }
        return $this->lock->isAcquired();
    }

    public function release(): bool
    {
        $wasAcquired = $this->lock->isAcquired();
        $this->lock->releaseAfter();
        return $wasAcquired;
    }

    public function forceRelease(): void
    {
        throw new \LogicException('only its owner can release the lock of a session');
    }

    protected function getCurrentOwner(): string
    {
        return $this->lock->isAcquired() ? $this->owner : '';
    }
}
