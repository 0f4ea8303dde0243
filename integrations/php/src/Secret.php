<?php

declare(strict_types=1);

namespace Raftcached\Session;

/**
 * Text that may contain a password, hidden from stack traces and from dumps of their arguments.
 * The attribute SensitiveParameter needs PHP 8.2, and does not cover properties.
 *
 * @internal
 */
final class Secret
{
    /** Unlike a string, a closure shows nothing in var_export. */
    private \Closure $text;

    public function __construct(string $text)
    {
        $this->text = static fn (): string => $text;
    }

    /** Moves the text out of a parameter, because a trace shows each parameter's current value. */
    public static function take(?string &$parameter): self
    {
        $secret = new self((string) $parameter);
        $parameter = '(hidden)';
        return $secret;
    }

    public function reveal(): string
    {
        return ($this->text)();
    }

    /** @return array<string, string> */
    public function __debugInfo(): array
    {
        return [];
    }
}
