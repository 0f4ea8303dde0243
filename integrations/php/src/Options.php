<?php

declare(strict_types=1);

namespace Raftcached\Session;

/** An address with its options, such as `127.0.0.1:11211?lock_ttl=10`. */
final class Options
{
    private const NAMES = [
        'buffer', 'first_ttl', 'lock_ttl', 'lock_wait', 'locking', 'login_key', 'old_files',
        'password', 'password_file', 'prefix', 'retry', 'timeout', 'user',
    ];
    private const DAY_S = 86400;
    private const KEY_LEN_MAX = 250;
    /** By default, nginx gives up on a page after the same time. */
    private const LOCK_WAIT_S = 60;

    /** The address in the form of `stream_socket_client`. */
    public string $endpoint;
    public string $prefix;
    /** The name, a space and the password. */
    public ?Secret $credentials;
    public int $timeoutS;
    public int $retryS;
    public bool $isLocking;
    /** Null for a lock that lasts as long as its connection. */
    public ?int $lockTtlS;
    public int $lockWaitS;
    /** The TTL of a session whose cookie has not come back yet, or 0 for the usual TTL. */
    public int $firstTtlS;
    public ?string $loginKey;
    public int $bufferLen;
    public ?OldFiles $oldFiles;

    /** @var array<string, string> */
    private array $given = [];

    /**
     * @param string $filePrefix what precedes the ID in the names of `old_files`
     * @throws \InvalidArgumentException with a message that never contains the password
     */
    public function __construct(
        string $address,
        string $defaultPrefix,
        string $filePrefix = 'sess_'
    ) {
        $parts = explode('?', trim(Secret::take($address)->reveal()), 2);
        $this->endpoint = self::parseEndpoint(new Secret($parts[0]));
        $this->parseQuery(new Secret($parts[1] ?? ''));
        $this->prefix = $this->given['prefix'] ?? $defaultPrefix;
        if (preg_match('/^[\x21-\x7e]{0,100}$/D', $this->prefix) !== 1) {
            throw self::invalid('`prefix` must have at most 100 ASCII characters, without spaces');
        }
        $this->credentials = $this->readCredentials();
        $this->timeoutS = $this->number('timeout', 3, 1, self::DAY_S);
        $this->retryS = $this->number('retry', 3, 0, self::DAY_S);
        $this->isLocking = $this->number('locking', 1, 0, 1) === 1;
        $this->lockTtlS = $this->number('lock_ttl', 0, 1, self::DAY_S) ?: null;
        // An item can outlive its TTL by a moment.
        $waitS = $this->lockTtlS === null ? self::LOCK_WAIT_S : $this->lockTtlS + 2;
        $this->lockWaitS = $this->number('lock_wait', $waitS, 0, self::DAY_S);
        $this->firstTtlS = $this->number('first_ttl', 0, 0, self::DAY_S);
        $this->loginKey = $this->given['login_key'] ?? null;
        $this->bufferLen = $this->number('buffer', 1 << 20, 0, 64 << 20);
        $this->oldFiles = $this->findOldFiles($filePrefix);
        unset($this->given['password']);
    }

    /** An ID has no dot or colon, so that no cookie can name a lock or a longer prefix. */
    public function isValidId(string $id): bool
    {
        return preg_match('/^[A-Za-z0-9,_-]+$/D', $id) === 1
            && strlen($this->lockKey($id)) <= self::KEY_LEN_MAX;
    }

    /** php-memcached uses the same key, so that both handlers exclude each other. */
    public function lockKey(string $id): string
    {
        return "{$this->prefix}lock.$id";
    }

    private static function parseEndpoint(Secret $endpoint): string
    {
        $text = $endpoint->reveal();
        if (preg_match('~^unix:///[^\x00]+$~D', $text) === 1) {
            return $text;
        }
        $pattern = '~^(?:tcp://)?([\w.-]+|\[[\da-fA-F:.]+\])(?::(\d{1,5}))?/?$~D';
        if (preg_match($pattern, $text, $match) === 1) {
            $port = (int) ($match[2] ?? 11211);
            if ($port >= 1 && $port <= 65535) {
                return "tcp://$match[1]:$port";
            }
        }
        if (strpbrk($text, '@=') !== false) {
            throw self::invalid('write options as in HOST:PORT?user=NAME&password=PASSWORD');
        }
        throw self::invalid("`$text` is not one HOST:PORT or unix:///PATH: name the local agent");
    }

    private function parseQuery(Secret $query): void
    {
        foreach (array_filter(explode('&', $query->reveal())) as $pair) {
            $parts = explode('=', $pair, 2);
            if (count($parts) !== 2 || !in_array($parts[0], self::NAMES, true)) {
                // The text may be the rest of a password with an unescaped ampersand.
                $shown = isset($this->given['password']) ? 'text after `password`' : "`$parts[0]`";
                $names = implode(', ', self::NAMES);
                throw self::invalid("$shown is not an option: write NAME=VALUE with one of $names");
            }
            $this->given[$parts[0]] = rawurldecode($parts[1]);
        }
    }

    private function number(string $name, int $default, int $min, int $max): int
    {
        if (!isset($this->given[$name])) {
            return $default;
        }
        $text = $this->given[$name];
        if (preg_match('/^\d{1,9}$/D', $text) !== 1 || (int) $text < $min || (int) $text > $max) {
            throw self::invalid("`$name` is `$text`: give a whole number from $min to $max");
        }
        return (int) $text;
    }

    private function findOldFiles(string $namePrefix): ?OldFiles
    {
        if (!isset($this->given['old_files'])) {
            return null;
        }
        $files = new OldFiles($this->given['old_files'], $namePrefix);
        $path = $files->directory;
        // The dot needs the permission to search the directory.
        if ($path === '' || strpos($path, "\0") !== false || !is_dir("$path/.")) {
            throw self::invalid("`old_files` is `$path`: name a directory that PHP can enter");
        }
        return $files;
    }

    private function readCredentials(): ?Secret
    {
        $user = $this->given['user'] ?? '';
        $password = $this->given['password'] ?? '';
        $file = $this->given['password_file'] ?? null;
        if ($file === null) {
            if (($user === '') !== ($password === '')) {
                throw self::invalid('give both `user` and `password`');
            }
            return $user === '' ? null : new Secret("$user $password");
        }
        if ($user !== '' || $password !== '') {
            throw self::invalid('give either `password_file`, or `user` and `password`');
        }
        if (strpos($file, "\0") !== false || !is_file($file) || !is_readable($file)) {
            throw self::invalid("cannot read `$file`: make it readable for PHP's user");
        }
        $pattern = '/^(?:\xEF\xBB\xBF)?([^:\r\n]+):([^\r\n]+)/';
        if (preg_match($pattern, (string) file_get_contents($file), $match) !== 1) {
            throw self::invalid("`$file` must begin with a line NAME:PASSWORD");
        }
        return new Secret("$match[1] $match[2]");
    }

    private static function invalid(string $reason): \InvalidArgumentException
    {
        // After a mistyped separator, the password is part of the text that the reason quotes.
        $shown = preg_replace('/(password[=: ]).*`/is', '$1...`', Secret::take($reason)->reveal());
        return new \InvalidArgumentException("invalid address of the session store: $shown");
    }
}
