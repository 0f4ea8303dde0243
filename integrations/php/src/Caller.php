<?php

declare(strict_types=1);

namespace Raftcached\Session;

/**
 * The session function that is calling the handler. Only the stack tells a logout from a change
 * of the ID or a decoding error, because PHP calls `destroy` for all three.
 *
 * @internal
 */
final class Caller
{
    /** Leaves room for handlers that wrap ours. */
    private const FRAME_COUNT_MAX = 20;

    public string $name = '';
    /** Whether session_start has the option `read_and_close`. */
    public bool $isReadOnly = false;

    public static function find(): self
    {
        $caller = new self();
        foreach (debug_backtrace(0, self::FRAME_COUNT_MAX) as $frame) {
            if (!isset($frame['class']) && strpos($frame['function'], 'session_') === 0) {
                $options = $frame['args'][0] ?? null;
                $caller->name = $frame['function'];
                $caller->isReadOnly = is_array($options)
                    && (int) ($options['read_and_close'] ?? 0) !== 0;
                break;
            }
        }
        return $caller;
    }
}
