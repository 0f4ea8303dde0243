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
    /** The size of our buffer, while it is in place. */
    private ?int $heldLen = null;
    /** The size of the buffer that ours replaces, if any. */
    private ?int $replacedLen = null;

    /** Ends the buffers with callbacks of the application, which may still change the session. */
    public static function runCallbacks(): void
    {
        $hasCallback = static fn (array $status): bool => $status['type'] !== 0;
        while (
            array_filter(ob_get_status(true), $hasCallback) !== []
            && (ob_get_status()['flags'] & PHP_OUTPUT_HANDLER_REMOVABLE) !== 0
        ) {
            ob_end_flush();
        }
    }

    public function hold(int $len): void
    {
        $presentLen = self::soleBufferLen();
        $isSmaller = $presentLen !== null && $presentLen > 0 && $presentLen < $len;
        if ($len > 0 && PHP_SAPI !== 'cli' && (ob_get_level() === 0 || $isSmaller)) {
            self::resize($len);
            $this->heldLen = $len;
            $this->replacedLen = $presentLen;
        }
    }

    /** Gives the page the buffer that it would have without us. */
    public function release(): void
    {
        if ($this->heldLen !== null && $this->heldLen === self::soleBufferLen()) {
            $this->heldLen = null;
            self::resize($this->replacedLen);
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

    /** @param int|null $len null for no buffer */
    private static function resize(?int $len): void
    {
        $output = ob_get_level() === 0 ? '' : (string) ob_get_clean();
        if ($len !== null) {
            ob_start(null, $len);
        }
        echo $output;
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
