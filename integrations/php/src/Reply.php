<?php

declare(strict_types=1);

namespace Raftcached\Session;

/**
 * The reply to one command, or the reason why there is none.
 *
 * @internal
 */
final class Reply
{
    private const RESULTS = [
        'VA', 'HD', 'EN', 'NF', 'EX', 'NS', 'STORED', 'NOT_STORED', 'EXISTS', 'NOT_FOUND',
    ];

    public string $line;
    /** The first word of the line. */
    public string $code;
    public string $value = '';
    /** Whether an earlier attempt may have run the command, too. */
    public bool $isRepeated = false;
    /** The connection that delivered the reply, which stays open while anything refers to it. */
    public ?Connection $connection = null;

    public function __construct(string $line)
    {
        $this->line = $line;
        $this->code = explode(' ', $line, 2)[0];
    }

    public function isError(): bool
    {
        return !in_array($this->code, self::RESULTS, true);
    }

    /**
     * Returns the code.
     *
     * @throws StoreException unless the code is one of `$codes`
     */
    public function expect(string ...$codes): string
    {
        if (!in_array($this->code, $codes, true)) {
            throw $this->toException();
        }
        return $this->code;
    }

    /** Whether the line has a meta flag that takes no number. */
    public function hasFlag(string $letter): bool
    {
        return in_array($letter, explode(' ', $this->line), true);
    }

    /** Returns the number of a meta flag as text, because a cas unique may exceed PHP_INT_MAX. */
    public function flag(string $letter): string
    {
        if (preg_match('/ ' . $letter . '(-?\d{1,20})(?: |$)/', $this->line, $match) !== 1) {
            throw $this->toException();
        }
        return $match[1];
    }

    public function toException(): StoreException
    {
        $remedies = [
            'CLIENT_ERROR unauthenticated' => ': add `password_file` to the address',
            'CLIENT_ERROR authentication failure' => ': check the name and the password',
            'SERVER_ERROR object too large for cache' => ': store less in the session, or raise -I',
        ];
        $shown = addcslashes($this->line, "\0..\37\177..\377") . ($remedies[$this->line] ?? '');
        return new StoreException("the session store failed: $shown");
    }
}
