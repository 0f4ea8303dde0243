<?php

declare(strict_types=1);

namespace Raftcached\Session\Laravel;

use Illuminate\Contracts\Session\Session;
use Illuminate\Support\Facades\Log;
use Raftcached\Session\Client;
use Raftcached\Session\Lifetime;
use Raftcached\Session\Lock;
use Raftcached\Session\Options;
use Raftcached\Session\StoredSession;
use Raftcached\Session\StoreException;
use Raftcached\Session\UndecodableException;

/**
 * Stores Laravel's sessions without a lock: the last write wins, unless the session has ended.
 *
 * @internal
 */
final class Handler implements \SessionHandlerInterface
{
    private Options $options;
    private Client $client;
    /** The page's session, between `begin` and `end`. */
    private ?Session $store = null;
    /** Outlasts `end`, because a streamed response may save again. */
    private ?StoredSession $current = null;
    private ?string $cookie = null;
    private bool $hasStarted = false;
    private bool $wasFound = false;
    private bool $isRotated = false;
    private ?StoreException $failure = null;

    public function __construct(Options $options)
    {
        $this->options = $options;
        $this->client = new Client($options);
    }

    /** Forgets the last page, because Octane uses one handler for many. */
    public function begin(Session $store, ?string $cookie): void
    {
        $this->store = $store;
        $this->current = null;
        $this->cookie = $cookie;
        $this->hasStarted = false;
        $this->wasFound = false;
        $this->isRotated = false;
    }

    public function end(): void
    {
        $this->store = null;
        $this->failure = null;
    }

    public function isInPage(): bool
    {
        return $this->store !== null;
    }

    /** Whether the session was read, after which the page may have done its work. */
    public function hasStarted(): bool
    {
        return $this->hasStarted;
    }

    public function wasFound(): bool
    {
        return $this->wasFound;
    }

    public function hasEnded(): bool
    {
        return $this->current !== null && $this->current->hasEnded();
    }

    public function hasStoredNewId(): bool
    {
        return $this->isRotated && $this->current !== null && $this->current->exists();
    }

    public function leaveUndecodable(Session $store, UndecodableException $error): void
    {
        Log::warning($error->describe($store->getId()));
        $this->current = null;
        $this->wasFound = false;
        $store->migrate();
    }

    public function lock(string $name, int $seconds): BlockLock
    {
        $lock = new Lock($this->client, $this->options->prefix . $name, $seconds, 0);
        return new BlockLock($lock, $name, $seconds, function (): void {
            if ($this->store !== null && $this->current === null) {
                $this->current = $this->create($this->store->getId());
                $this->current->watch();
            }
        });
    }

    /** @param string $id */
    public function read($id): string
    {
        if (!$this->options->isValidId($id)) {
            return '';
        }
        $session = $this->isInPage() ? $this->find($id) : $this->create($id);
        try {
            $session->load(self::lifetime(), false);
        } catch (UndecodableException $error) {
            if ($this->store === null || !$this->isOwn($id)) {
                throw $error;
            }
            $this->leaveUndecodable($this->store, $error);
            $session = $this->create($this->store->getId());
        }
        if ($session->isNew() && $id === $this->cookie && $this->isOwn($id)) {
            // After a logout, a slow page would overwrite the new item with the old login.
            $this->store->migrate();
            $session = $this->create($this->store->getId());
        }
        if (!$this->isInPage() || $this->isOwn($session->id)) {
            $this->deleteIfDue();
            if (!$this->hasStarted || $session !== $this->current) {
                $this->wasFound = $session->exists();
            }
            $this->current = $session;
            $this->hasStarted = true;
        }
        return $session->data();
    }

    /**
     * @param string $id
     * @param string $data
     */
    public function write($id, $data): bool
    {
        $this->guard(function () use ($id, $data): void {
            $session = $this->find($id);
            if ($session === $this->current) {
                $this->deleteIfDue();
            } elseif ($this->isOwn($id)) {
                if ($this->current !== null) {
                    $store = $this->store;
                    $session->succeed($this->current, static fn (): array => $store->all());
                }
                $this->current = $session;
                $this->isRotated = true;
            }
            if ($data === $session->data()) {
                // Laravel resends the cookie with every page, which is wrong after a login.
                $session->revalidate();
            }
            $lifetime = self::lifetime();
            $isFirst = $this->isOwn($id) && $this->isAnonymousFirstVisit();
            $session->save($data, $isFirst ? $lifetime->first($this->options) : $lifetime);
        });
        return true;
    }

    /** @param string $id */
    public function destroy($id): bool
    {
        if (!$this->options->isValidId($id)) {
            return true;
        }
        $session = $this->find($id);
        if ($session !== $this->current || $this->store === null) {
            $this->guard(fn () => $session->delete());
        } elseif ($this->store->all() !== []) {
            $session->deleteLater();
        } else {
            // This is `invalidate`, whose new session inherits nothing.
            $this->guard(fn () => $session->delete());
            $this->current = null;
        }
        return true;
    }

    /**
     * @param string $path
     * @param string $name
     */
    public function open($path, $name): bool
    {
        return true;
    }

    public function close(): bool
    {
        return true;
    }

    /** @param int $lifetime */
    public function gc($lifetime): int
    {
        return 0;
    }

    /** Keeps a failure for the rest of the page, because Laravel also saves after an exception. */
    private function guard(\Closure $step): void
    {
        if ($this->failure !== null) {
            throw $this->failure;
        }
        try {
            $step();
        } catch (StoreException $error) {
            $this->failure = $this->isInPage() ? $error : null;
            throw $error;
        }
    }

    private function deleteIfDue(): void
    {
        if ($this->current !== null && $this->current->isDeletionDue()) {
            $this->current->delete();
        }
    }

    private function isOwn(string $id): bool
    {
        return $this->store !== null && $this->store->getId() === $id;
    }

    private function isAnonymousFirstVisit(): bool
    {
        $isKnown = $this->cookie !== null || $this->wasFound || $this->isRotated;
        if ($this->store === null || $isKnown) {
            return false;
        }
        $names = array_keys($this->store->all());
        return preg_grep('/^login_/', $names) === []
            && !in_array($this->options->loginKey, $names, true);
    }

    private function find(string $id): StoredSession
    {
        $current = $this->current;
        return $current !== null && $current->id === $id ? $current : $this->create($id);
    }

    private function create(string $id): StoredSession
    {
        return new StoredSession($this->client, $this->options, $id);
    }

    private static function lifetime(): Lifetime
    {
        return new Lifetime((int) round(60 * (float) config('session.lifetime')));
    }
}
