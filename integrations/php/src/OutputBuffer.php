<?php

declare(strict_types=1);

namespace Raftcached\Session;

/**
 * Holds back a page while its session is open, so that a failed save can still change the status.
 *
 * The buffer is always the only one, or the lowest: above an application's buffer it would be
 * taken for that one, and above PHP's own it would defeat `ob_flush`.
 *
 * @internal
 */
final class OutputBuffer
{
    /** The size of a buffer that the page would not have without us. */
    private ?int $addedLen = null;

    public function hold(int $len): void
    {
        if ($len === 0 || PHP_SAPI === 'cli') {
            return;
        }
        $presentLen = self::soleBufferLen();
        if (ob_get_level() === 0) {
            ob_start(null, $len);
            $this->addedLen = $len;
        } elseif ($presentLen !== null && $presentLen > 0 && $presentLen < $len) {
            $output = (string) ob_get_clean();
            ob_start(null, $len);
            echo $output;
        }
    }

    public function release(): void
    {
        if ($this->addedLen !== null && $this->addedLen === self::soleBufferLen()) {
            $this->addedLen = null;
            ob_end_flush();
        }
    }

    /** Drops the output so far, which may announce a success. */
    public function discard(): void
    {
        if (self::soleBufferLen() === null) {
            return;
        }
        ob_clean();
        if (!headers_sent()) {
            header_remove('Content-Length');
            header_remove('Content-Encoding');
        }
    }

    /** The size of the buffer, 0 if unlimited, provided that there is just one, and a plain one. */
    private static function soleBufferLen(): ?int
    {
        $status = ob_get_status();
        $isPlain = ob_list_handlers() === ['default output handler']
            && ($status['flags'] & PHP_OUTPUT_HANDLER_STDFLAGS) === PHP_OUTPUT_HANDLER_STDFLAGS;
        return $isPlain ? (int) $status['chunk_size'] : null;
    }
}
