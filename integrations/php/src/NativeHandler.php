<?php

declare(strict_types=1);

namespace Raftcached\Session;

/**
 * Serves PHP's session functions. Subclasses apply the outcome to the response.
 *
 * PHP makes these calls, and omits the remaining ones after any exception:
 *
 *     session_start          open, validateId (in strict mode), read; destroy if undecodable
 *     session_write_close    write, close
 *     session_regenerate_id  destroy or write, close, open, validateId, read
 *     session_destroy        destroy, close
 *     session_reset          open, validateId, read
 *
 * Their parameters have no declared types, because the interfaces of PHP 7.4 have none.
 *
 * If the application registers its own handler, PHP may keep our optional methods in place of
 * those that it lacks. They must then do what PHP does without them, so there is no
 * `updateTimestamp`, without which PHP calls `write`.
 *
 * @internal
 */
abstract class NativeHandler implements \SessionHandlerInterface, \SessionIdInterface
{
    private const REGENERATE = 'session_regenerate_id';

    /** The session that this page used last. */
    protected ?StoredSession $session = null;
    protected bool $isOpen = false;
    /** The HTTP status that the page must have, after a failure. */
    protected ?int $failureStatus = null;

    private Secret $address;
    private string $defaultPrefix;
    private ?Options $options = null;
    private ?Client $client = null;
    private bool $hasStarted = false;
    /** Whether PHP has called `open`, and not yet `read`. */
    private bool $isStarting = false;
    /** A failure at a point where PHP allows no exception. */
    private ?StoreException $postponed = null;
    /** The ID that this page created for a visitor without a cookie. */
    private ?string $firstVisitId = null;
    /** @var array<string, StoredSession> the sessions that session_regenerate_id began */
    private array $successors = [];
    /** @var array<string, string> new IDs for those that `load` has refused */
    private array $substitutes = [];

    public function __construct(Secret $address, string $defaultPrefix)
    {
        $this->address = $address;
        $this->defaultPrefix = $defaultPrefix;
    }

    /** Forgets the last page. A process that serves many pages calls this between them. */
    public function reset(): void
    {
        $this->abandon();
        $this->session = null;
        $this->failureStatus = null;
        $this->hasStarted = false;
        $this->postponed = null;
        $this->firstVisitId = null;
        $this->successors = [];
        $this->substitutes = [];
    }

    /**
     * @param string $path
     * @param string $name
     */
    public function open($path, $name): bool
    {
        Secret::take($path);
        // A bad address must fail here, because an exception in validateId replaces the cookie.
        $this->options = $this->options();
        if (Caller::find()->name === 'session_start') {
            $this->abandon();
            $this->postponed = null;
        }
        $this->isStarting = true;
        return true;
    }

    // phpcs:ignore PSR1.Methods.CamelCapsMethodName
    public function create_sid(): string
    {
        return (string) session_create_id();
    }

    /** @param string $id */
    public function validateId($id): bool
    {
        if (in_array(Caller::find()->name, [self::REGENERATE, 'session_create_id'], true)) {
            // PHP asks whether a random ID is taken, which `add` will find out.
            return false;
        }
        if ($this->isOpen || !$this->isStarting) {
            return true;
        }
        try {
            $session = $this->load($id);
        } catch (StoreException $error) {
            // After an exception, PHP would replace the cookie.
            $this->postponed = $error;
            return true;
        }
        if ($session === null || $session->isNew()) {
            $this->abandon();
        }
        return $this->isOpen;
    }

    /** @param string $id */
    public function read($id): string
    {
        $this->isStarting = false;
        // A balancer repeats a page after a 503, which is safe only before the page has done work.
        $this->guard($this->hasStarted ? 500 : 503, function () use ($id): void {
            if (!$this->isOpen && $this->load($id) === null) {
                $this->load($this->substitute($id));
            }
        });
        if (!$this->hasStarted) {
            // The application may have caught a failure and started again.
            $this->failureStatus = null;
        }
        $this->hasStarted = true;
        return $this->session === null ? '' : $this->session->data();
    }

    /**
     * @param string $id
     * @param string $data
     */
    public function write($id, $data): bool
    {
        $this->guard(500, fn () => $this->save($data, true));
        $this->isOpen = false;
        return true;
    }

    /** @param string $id */
    public function destroy($id): bool
    {
        $caller = Caller::find()->name;
        $session = $this->session;
        if ($session === null || $session->id !== ($this->substitutes[$id] ?? $id)) {
            if ($this->options()->isValidId($id)) {
                $this->guard(500, fn () => $this->create($id)->delete());
            }
            return true;
        }
        if ($caller === 'session_start') {
            $this->leaveUndecodable($id);
        } elseif ($caller === self::REGENERATE) {
            $this->guard(500, fn () => $session->deleteLater());
        } else {
            $this->guard(500, fn () => $session->delete());
            $this->session = null;
        }
        $this->isOpen = false;
        return true;
    }

    public function close(): bool
    {
        $session = $this->session;
        if ($this->isOpen && $session !== null) {
            if (!$session->exists() && $session->id !== Cookie::received()) {
                // Strict mode would refuse the new cookie if its ID were not stored.
                $this->write($session->id, '');
            } else {
                $session->close($this->lifetime($session->id));
            }
        }
        $this->isOpen = false;
        return true;
    }

    /** @param int $lifetime */
    public function gc($lifetime): int
    {
        return 0;
    }

    /** Whether $_SESSION names a user. */
    protected function hasPrincipal(): bool
    {
        $key = $this->options()->loginKey;
        return $key !== null && isset($_SESSION[$key]);
    }

    /** Parses the address on first use, so that a mistake spares pages without a session. */
    protected function options(): Options
    {
        return $this->options ??= new Options($this->address->reveal(), $this->defaultPrefix);
    }

    protected function save(string $data, bool $isFinal): void
    {
        if ($this->isOpen && $this->session !== null) {
            $this->session->save($data, $this->lifetime($this->session->id), $isFinal);
        }
    }

    /** Saves an open session and keeps its lock. A failure is thrown when the session closes. */
    protected function saveEarly(string $data): void
    {
        try {
            $this->save($data, false);
        } catch (StoreException $error) {
            $this->postponed = $error;
            $this->failureStatus = 500;
        }
    }

    protected function fail(int $status): void
    {
        $this->failureStatus = $status;
        $this->abandon();
        $this->filterCookies();
    }

    /** Whether the response may set the session cookie to `$value`. */
    protected function allowsCookie(string $value): bool
    {
        if ($this->failureStatus !== null) {
            // Once the new ID is stored, the old one may be gone.
            return isset($this->successors[$value]) && $this->successors[$value]->exists();
        }
        return !isset($this->substitutes[$value])
            && ($this->session === null || !$this->session->hasEnded());
    }

    protected function filterCookies(): void
    {
        Cookie::filter(fn (string $value): bool => $this->allowsCookie($value));
    }

    /** Cleans up if PHP closed the session silently, because an object threw in serialisation. */
    protected function settle(): void
    {
        if ($this->isOpen && $this->session !== null && session_status() !== PHP_SESSION_ACTIVE) {
            // PHP forgets the ID of a session that it could not decode.
            if (session_id() === '') {
                $this->leaveUndecodable($this->session->id);
            } else {
                $this->failureStatus = 500;
                $this->abandon();
            }
        }
    }

    private function guard(int $status, \Closure $step): void
    {
        try {
            if ($this->postponed !== null) {
                throw $this->postponed;
            }
            $step();
        } catch (StoreException $error) {
            $this->postponed = null;
            $this->fail($status);
            throw $error;
        }
    }

    /** Opens a session, or returns null if the page needs another ID. */
    private function load(string $id): ?StoredSession
    {
        if (isset($this->substitutes[$id]) || !$this->options()->isValidId($id)) {
            return null;
        }
        $caller = Caller::find();
        $previous = $this->session;
        $session = $previous !== null && $previous->id === $id ? $previous : $this->create($id);
        if ($caller->name === self::REGENERATE && $previous !== null) {
            $session->succeed($previous, static fn (): array => $_SESSION ?? []);
            $this->successors[$id] = $session;
        }
        $this->session = $session;
        $this->isOpen = true;
        try {
            $locks = $this->options()->isLocking && !$caller->isReadOnly;
            $session->load($this->lifetime($id), $locks);
        } catch (UndecodableException $error) {
            error_log($error->describe($id));
            $this->abandon();
            return null;
        }
        if ($session->isNew() && $id === Cookie::received()) {
            // Otherwise, a copy of the cookie from before a logout would open the next login.
            $this->abandon();
            return null;
        }
        if ($session->isNew() && !isset($this->successors[$id]) && Cookie::received() === null) {
            $this->firstVisitId = $id;
        }
        return $session;
    }

    private function create(string $id): StoredSession
    {
        $this->client ??= new Client($this->options());
        return new StoredSession($this->client, $this->options(), $id);
    }

    private function leaveUndecodable(string $id): void
    {
        error_log((new UndecodableException('PHP cannot unserialise it'))->describe($id));
        $this->abandon();
        $this->substitute($id);
    }

    /** Gives the browser another ID, which PHP itself does only after validateId. */
    private function substitute(string $id): string
    {
        $this->substitutes[$id] ??= bin2hex(random_bytes(16));
        Cookie::send($this->substitutes[$id]);
        return $this->substitutes[$id];
    }

    private function abandon(): void
    {
        if ($this->session !== null) {
            $this->session->abandon();
        }
        $this->isOpen = false;
    }

    private function lifetime(string $id): Lifetime
    {
        $lifetime = new Lifetime((int) ini_get('session.gc_maxlifetime'));
        $isFirst = $id === $this->firstVisitId && !$this->hasPrincipal();
        return $isFirst ? $lifetime->first($this->options()) : $lifetime;
    }
}
