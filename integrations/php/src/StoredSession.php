<?php

declare(strict_types=1);

namespace Raftcached\Session;

/**
 * One page's view of one session's item. Every method throws a StoreException if the store fails.
 *
 * 1. Only `EN` is a miss.
 * 2. An item is created with `add` and changed with `cas`, so a deleted session never returns.
 * 3. A new ID is stored before the old one is deleted, so a failed login keeps the old session.
 *
 * @internal
 */
final class StoredSession
{
    /** Each conflict means that another page of the same user has saved meanwhile. */
    private const CONFLICT_COUNT_MAX = 100;

    public string $id;

    private Pipeline $pipeline;
    private string $key;
    private Lock $lock;
    /** Whether a conflict fails the save. Otherwise the last write wins. */
    private bool $isExclusive = false;
    /** The data that this page last read or wrote, if any. */
    private ?string $data = null;
    /** Unknown after a write, because `add` and `cas` do not return it. */
    private ?string $casUnique = null;
    private ?Deadline $expiry = null;
    /** Whether the item existed while this page waited for a lock. */
    private bool $wasSeen = false;
    private bool $hasEnded = false;
    private bool $isDeletionDue = false;
    private ?StoredSession $predecessor = null;

    public function __construct(Pipeline $pipeline, Options $options, string $id)
    {
        if (!$options->isValidId($id)) {
            throw new \InvalidArgumentException(
                'the session ID is too long, or has other characters than A-Z a-z 0-9 , _ -'
            );
        }
        $this->id = $id;
        $this->pipeline = $pipeline;
        $this->key = $options->prefix . $id;
        $lockKey = $options->lockKey($id);
        $this->lock = new Lock($pipeline, $lockKey, $options->lockTtlS, $options->lockWaitS);
    }

    public function data(): string
    {
        return $this->hasEnded ? '' : $this->data ?? '';
    }

    public function exists(): bool
    {
        return $this->data !== null && !$this->hasEnded;
    }

    public function isNew(): bool
    {
        return $this->data === null && !$this->hasEnded;
    }

    /** Whether the session vanished during this page, which then saves nothing. */
    public function hasEnded(): bool
    {
        return $this->hasEnded;
    }

    /** @throws UndecodableException */
    public function load(Lifetime $lifetime, bool $locks): void
    {
        $this->isExclusive = $locks;
        $read = "mg $this->key v c t f";
        $reply = $locks ? $this->lockAndRead($read) : $this->pipeline->run($read)[0];
        if ($reply->expect('VA', 'EN') === 'EN') {
            // After waiting for a login, a plain miss would replace the cookie of that login.
            $this->hasEnded = $this->hasEnded || $this->wasSeen || $this->data !== null;
            return;
        }
        $this->data = Codec::decode($reply->value, (int) $reply->flag('f'));
        $this->casUnique = $reply->flag('c');
        if ($this->casUnique === '0') {
            throw new StoreException('the session store has no cas uniques: start it without -C');
        }
        $ttl = (int) $reply->flag('t');
        $this->expiry = $ttl < 0 ? null : new Deadline($ttl);
        // A refresh is free at the end of the page, but an old session might not last until then.
        $this->pipeline->run(...$this->refreshCommands($lifetime, 0.5));
    }

    /** Lets `load` notice that the session has ended while the page waited for another lock. */
    public function watch(): void
    {
        $this->wasSeen = $this->isInStore();
    }

    /** Makes this session the continuation of `$old` under a new ID. */
    public function succeed(self $old): void
    {
        $this->predecessor = $old;
    }

    /** Has the item deleted as soon as its successor is stored. */
    public function deleteLater(): void
    {
        $this->isDeletionDue = true;
    }

    public function isDeletionDue(): bool
    {
        return $this->isDeletionDue;
    }

    /** Stores `$data` if it has changed, and releases the lock if `$isFinal`. */
    public function save(string $data, Lifetime $lifetime, bool $isFinal = true): void
    {
        if (!$this->hasEnded && $data !== $this->data) {
            $this->write($data, $lifetime, $isFinal);
        } elseif ($isFinal) {
            $this->close($lifetime);
        }
        if (!$this->retirePredecessor()) {
            // A new ID must not carry a session past its logout.
            $this->delete();
        }
    }

    /** Refreshes the item and releases the lock. Neither can fail the page. */
    public function close(Lifetime $lifetime): void
    {
        $this->lock->releaseAfter([], ...$this->refreshCommands($lifetime, 1.0));
    }

    /** Returns false if somebody else has ended the session since this page read it. */
    public function delete(): bool
    {
        $wasAlive = $this->retirePredecessor();
        $reply = $this->runAndUnlock("md $this->key");
        $wasFound = $reply->expect('HD', 'NF') === 'HD' || $reply->isRepeated;
        $wasAlive = $wasAlive && ($this->data === null || ($wasFound && !$this->hasEnded));
        $this->hasEnded = true;
        $this->isDeletionDue = false;
        return $wasAlive;
    }

    /** Leaves a new session unstored, but completes the deletion of its predecessor. */
    public function discard(): void
    {
        $this->retirePredecessor();
        $this->lock->releaseAfter();
    }

    /** Finds out whether the session has ended, for a page that has nothing to write. */
    public function revalidate(): void
    {
        if ($this->exists()) {
            $this->hasEnded = !$this->isInStore();
        }
    }

    /** Releases all locks and changes nothing else. */
    public function abandon(): void
    {
        $this->lock->releaseAfter();
        $this->isDeletionDue = false;
        if ($this->predecessor !== null) {
            $this->predecessor->abandon();
        }
    }

    private function isInStore(): bool
    {
        return $this->pipeline->run("mg $this->key")[0]->expect('HD', 'EN') === 'HD';
    }

    private function lockAndRead(string $read): Reply
    {
        $reply = $this->lock->acquireBefore($read)[0];
        $this->wasSeen = $reply->expect('VA', 'EN') === 'VA';
        return $this->lock->isAcquired() ? $reply : $this->lock->awaitBefore($read)[0];
    }

    private function write(string $data, Lifetime $lifetime, bool $unlocks): void
    {
        if ($this->data !== null && $this->casUnique === null) {
            $this->rebase($this->reread());
        }
        for ($conflictCount = 0; !$this->hasEnded; $conflictCount++) {
            if ($conflictCount === self::CONFLICT_COUNT_MAX) {
                throw new StoreException('too many pages change the session at the same time');
            }
            if ($this->tryWrite($data, $lifetime, $unlocks)) {
                $this->data = $data;
                $this->casUnique = null;
                $this->noteExpiry($lifetime);
                return;
            }
        }
        $this->lock->releaseAfter();
    }

    private function tryWrite(string $data, Lifetime $lifetime, bool $unlocks): bool
    {
        // An oversized `ms` would delete the item, which these commands keep.
        $item = "$this->key 0 {$lifetime->exptime()} " . strlen($data);
        $line = $this->casUnique === null ? "add $item" : "cas $item $this->casUnique";
        $command = "$line\r\n$data";
        $reply = $unlocks ? $this->runAndUnlock($command) : $this->pipeline->run($command)[0];
        $code = $reply->expect('STORED', 'NOT_STORED', 'EXISTS', 'NOT_FOUND');
        if ($code === 'STORED') {
            return true;
        }
        $current = $code === 'NOT_FOUND' ? null : $this->reread();
        if ($current === null || !$reply->isRepeated) {
            $this->rebase($current);
            return false;
        }
        if ($current !== $data) {
            // If the first attempt was stored, another one would undo the newer change.
            throw new StoreException('a reply was lost, and another page has changed the session');
        }
        return true;
    }

    private function reread(): ?string
    {
        $reply = $this->pipeline->run("mg $this->key v c f")[0];
        if ($reply->expect('VA', 'EN') === 'EN') {
            return null;
        }
        try {
            $current = Codec::decode($reply->value, (int) $reply->flag('f'));
        } catch (UndecodableException $error) {
            throw new StoreException('the session was replaced by an undecodable value', 0, $error);
        }
        $this->casUnique = $reply->flag('c');
        return $current;
    }

    /** Decides whether this page may overwrite `$current`, which is null for a missing item. */
    private function rebase(?string $current): void
    {
        if ($current === null) {
            $this->hasEnded = true;
        } elseif ($this->isExclusive && $current !== $this->data()) {
            throw new StoreException(
                'another page changed the session after this page had lost its lock: '
                . 'close the session before slow work'
            );
        }
    }

    private function runAndUnlock(string $write): Reply
    {
        // The lock may be on another shard, and only a read orders the writes of different shards.
        $barrier = $this->lock->isAcquired() ? ["mg $this->key c"] : [];
        return $this->lock->releaseAfter([$write], ...$barrier)[0];
    }

    /** Returns false if somebody else has ended the predecessor. */
    private function retirePredecessor(): bool
    {
        $old = $this->predecessor;
        if ($old === null) {
            return true;
        }
        if ($old->isDeletionDue) {
            $wasAlive = $old->delete();
        } else {
            $old->revalidate();
            $wasAlive = $old->data === null || !$old->hasEnded;
        }
        $this->predecessor = null;
        return $wasAlive;
    }

    /** @return string[] */
    private function refreshCommands(Lifetime $lifetime, float $share): array
    {
        if (!$this->exists() || !$lifetime->needsRefresh($this->expiry, $share)) {
            return [];
        }
        $this->noteExpiry($lifetime);
        return ["mg $this->key T{$lifetime->exptime()}"];
    }

    private function noteExpiry(Lifetime $lifetime): void
    {
        $this->expiry = $lifetime->seconds === 0 ? null : new Deadline($lifetime->ttl());
    }
}
