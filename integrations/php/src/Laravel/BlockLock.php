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
        $this->lock->acquireBefore($this->seconds);
        if (!$this->lock->isHeld()) {
            ($this->onRefusal)();
        }
        return $this->lock->isHeld();
    }

    public function release(): bool
    {
        $wasHeld = $this->lock->isHeld();
        $this->lock->releaseAfter();
        return $wasHeld;
    }

    public function forceRelease(): void
    {
        throw new \LogicException('only its owner can release the lock of a session');
    }

    protected function getCurrentOwner(): string
    {
        return $this->lock->isHeld() ? $this->owner : '';
    }
}
