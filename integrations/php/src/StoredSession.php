<?php

declare(strict_types=1);

namespace Raftcached\Session;

/**
 * One page's view of one session's item. Every method throws a StoreException if the store fails.
 *
 * 1. Only `EN` is a miss.
 * 2. An item is created with `add` and changed with `cas`, so a deleted session never returns.
 * 3. A new ID is stored before the old one is deleted, so a failed login keeps the old session.
 * 4. A page that another page's rotation has overtaken goes on with what it has read, and stores
 *    nothing under the old ID. It may rotate too if it arrives at the same entries, as the second
 *    request of a double click does. With other entries, it could undo a logout.
 * 5. Only a page's first load counts as a use, and all other reads have the flag `u`. Otherwise,
 *    the nodes would protect a crawler's sessions as if their users had come back.
 *
 * @internal
 */
final class StoredSession
{
    /** Each conflict means that another page of the same user has saved meanwhile. */
    private const CONFLICT_COUNT_MAX = 100;
    /** Many applications log out in this way, which even a page without a lock must not undo. */
    private const EMPTIED = 'another page has emptied the session meanwhile';
    private const MOVED = 'another page has changed the ID of the session meanwhile';

    public string $id;

    private Pipeline $pipeline;
    private string $key;
    private Lock $lock;
    private Rotations $rotations;
    private ?OldFiles $oldFiles;
    /** Whether a conflict fails the save. Otherwise the last write wins. */
    private bool $isExclusive = false;
    /** The data that this page last read or wrote, if any. */
    private ?string $data = null;
    /** Unknown after a write, because `add` and `cas` do not return it. */
    private ?string $casUnique = null;
    private ?Deadline $expiry = null;
    /** The item as this page last saw it while it waited for a lock. */
    private ?Reply $glimpse = null;
    private bool $hasEnded = false;
    /** Whether the session has ended by a rotation, before which it had `$data`. */
    private bool $isOvertaken = false;
    private bool $wasEmptied = false;
    private bool $isDeletionDue = false;
    private ?StoredSession $predecessor = null;
    /** Returns the session's entries as the application has them now. */
    private ?\Closure $entries = null;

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
        $this->rotations = new Rotations($pipeline);
        $this->oldFiles = $options->oldFiles;
    }

    public function data(): string
    {
        return $this->hasEnded && !$this->isOvertaken ? '' : $this->data ?? '';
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
        $this->adoptOldFile($lifetime);
        $read = "mg $this->key v c t f" . ($this->data === null ? '' : ' u');
        $reply = $locks ? $this->lockAndRead($read) : $this->pipeline->run($read)[0];
        if ($reply->expect('VA', 'EN') === 'EN') {
            $this->noteMiss();
            return;
        }
        $this->glimpse = null;
        $this->data = self::decode($reply);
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
        $this->noteGlimpse($this->pipeline->run("mg $this->key v f u")[0]);
    }

    /**
     * Makes this session the continuation of `$old` under a new ID.
     *
     * @param \Closure(): mixed[] $entries
     */
    public function succeed(self $old, \Closure $entries): void
    {
        $this->predecessor = $old;
        $this->entries = $entries;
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
        if (!$this->retirePredecessor($this)) {
            // A new ID must not carry a session past its logout.
            $this->delete();
        }
    }

    /** Refreshes the item and releases the lock. Neither can fail the page. */
    public function close(Lifetime $lifetime): void
    {
        $this->lock->releaseAfter([], ...$this->refreshCommands($lifetime, 1.0));
    }

    public function delete(): void
    {
        $this->retirePredecessor(null);
        $this->deleteLater();
        $this->retire(null);
    }

    /** Leaves a new session unstored, but completes the deletion of its predecessor. */
    public function discard(): void
    {
        $this->retirePredecessor(null);
        $this->lock->releaseAfter();
    }

    /** Finds out whether the session has ended, for a page that has nothing to write. */
    public function revalidate(): void
    {
        if ($this->exists()) {
            $reply = $this->pipeline->run("mg $this->key s u")[0];
            $this->hasEnded = $reply->expect('HD', 'EN') === 'EN';
            $this->wasEmptied = !$this->hasEnded && $reply->flag('s') === '0' && $this->data !== '';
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

    /** @throws UndecodableException */
    private static function decode(Reply $reply): string
    {
        return Codec::decode($reply->value, (int) $reply->flag('f'));
    }

    private function adoptOldFile(Lifetime $lifetime): void
    {
        if ($this->oldFiles === null) {
            return;
        }
        $this->oldFiles->move($this->id, $lifetime, function (string $data) use ($lifetime): void {
            $add = "add $this->key 0 {$lifetime->exptime()} " . strlen($data) . "\r\n$data";
            $this->pipeline->run($add)[0]->expect('STORED', 'NOT_STORED');
        });
    }

    private function lockAndRead(string $read): Reply
    {
        $reply = $this->lock->acquireBefore($read)[0];
        if ($this->lock->isAcquired()) {
            return $reply;
        }
        $this->noteGlimpse($reply);
        return $this->lock->awaitBefore(fn () => $this->watch(), $read)[0];
    }

    private function noteGlimpse(Reply $reply): void
    {
        if ($reply->expect('VA', 'EN') === 'VA') {
            $this->glimpse = $reply;
        }
    }

    private function noteMiss(): void
    {
        $known = $this->glimpse === null ? $this->data : self::decode($this->glimpse);
        if ($known !== null) {
            // After waiting for a login, a plain miss would replace the cookie of that login.
            $this->hasEnded = true;
            $this->isOvertaken = $this->rotations->leftBehind($this->key, $known);
            $this->data = $known;
        }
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
        $reply = $unlocks ? $this->runAndUnlock($command)[0] : $this->pipeline->run($command)[0];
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
        $reply = $this->pipeline->run("mg $this->key v c f u")[0];
        if ($reply->expect('VA', 'EN') === 'EN') {
            return null;
        }
        try {
            $current = self::decode($reply);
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
        } elseif ($current === '' && $this->data() !== '') {
            throw new StoreException(self::EMPTIED);
        } elseif ($this->isExclusive && $current !== $this->data()) {
            throw new StoreException(
                'another page changed the session after this page had lost its lock: '
                . 'close the session before slow work'
            );
        }
    }

    /** @return Reply[] */
    private function runAndUnlock(string ...$writes): array
    {
        // The lock may be on another shard, and only a read orders the writes of different shards.
        $barrier = $this->lock->isAcquired() ? ["mg $this->key c u"] : [];
        return $this->lock->releaseAfter($writes, ...$barrier);
    }

    /** Returns false if somebody else has ended the predecessor. */
    private function retirePredecessor(?self $heir): bool
    {
        $isAlive = $this->predecessor === null || $this->predecessor->retire($heir);
        $this->predecessor = null;
        return $isAlive;
    }

    /**
     * Deletes the item if that is due. Returns false if somebody else has ended the session.
     *
     * @param self|null $heir the session's new ID, which is stored, or null for a logout
     */
    private function retire(?self $heir): bool
    {
        $isAlive = $this->retirePredecessor($heir);
        if ($heir !== null) {
            $this->revalidate();
            if ($this->wasEmptied && $heir->data() !== '') {
                self::refuse($heir, self::EMPTIED);
            }
        }
        $wasEnded = $this->hasEnded;
        if ($this->isDeletionDue) {
            $wasEnded = !$this->deleteItem($heir) || $wasEnded;
        }
        if (!$wasEnded || $this->data === null) {
            return $isAlive;
        }
        $outline = $this->rotations->follow($this->key, $heir->key ?? '');
        if ($outline === null) {
            return false;
        }
        if ($heir === null || $heir->outline() !== $outline) {
            self::refuse($heir, self::MOVED);
        }
        return $isAlive;
    }

    /** Returns whether the item was there. */
    private function deleteItem(?self $heir): bool
    {
        $markers = [Rotations::unmark($this->key)];
        if ($heir !== null && $heir->data() !== '' && !$this->hasEnded) {
            $markers = Rotations::mark($this->key, $this->data(), $heir->key, $heir->outline());
        }
        $reply = $this->runAndUnlock(...[...$markers, "md $this->key"])[count($markers)];
        $wasFound = $reply->expect('HD', 'NF') === 'HD' || $reply->isRepeated;
        $this->hasEnded = true;
        $this->isOvertaken = false;
        $this->isDeletionDue = false;
        return $wasFound;
    }

    /** Fails a login or a logout, and withdraws its new ID. */
    private static function refuse(?self $heir, string $reason): void
    {
        if ($heir !== null) {
            $heir->predecessor = null;
            $heir->delete();
        }
        throw new StoreException($reason);
    }

    private function outline(): string
    {
        return Rotations::outline($this->entries === null ? [] : ($this->entries)());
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
