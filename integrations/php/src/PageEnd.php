<?php

declare(strict_types=1);

namespace Raftcached\Session;

/**
 * Runs a function after the application's shutdown functions and destructors, which may still
 * change the session, and before PHP sends the buffered output.
 *
 * @internal
 */
final class PageEnd
{
    private const FATAL = E_ERROR | E_PARSE | E_COMPILE_ERROR | E_USER_ERROR;
    private const SPARE_MEMORY_LEN = 16 << 20;

    /** @var PageEnd[] */
    private static array $waiting = [];

    private \Closure $onDestruction;

    private function __construct(\Closure $onDestruction)
    {
        $this->onDestruction = $onDestruction;
    }

    public function __destruct()
    {
        ($this->onDestruction)();
    }

    /** `$finish` may run twice. */
    public static function schedule(\Closure $finish): void
    {
        // An object that is created during the final destructors is destructed after all others.
        self::$waiting[] = new self(static function () use ($finish): void {
            self::$waiting[] = new self($finish);
        });
        register_shutdown_function(static function () use ($finish): void {
            $error = error_get_last();
            if ($error === null || ($error['type'] & self::FATAL) === 0) {
                return;
            }
            if (strpos($error['message'], 'Allowed memory') === 0 && function_exists('ini_set')) {
                ini_set('memory_limit', (string) (memory_get_usage(true) + self::SPARE_MEMORY_LEN));
            }
            // PHP calls no destructors after a fatal error.
            register_shutdown_function($finish);
        });
    }
}
