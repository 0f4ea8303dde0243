<?php

declare(strict_types=1);

namespace Raftcached\Session;

/** The session handler for applications that call session_start themselves. */
final class Handler extends NativeHandler
{
    private OutputBuffer $buffer;
    private ?FilesTrap $trap = null;
    private bool $hasFinished = false;

    private function __construct(Secret $address)
    {
        parent::__construct($address, 'memc.sess.key.');
        $this->buffer = new OutputBuffer();
    }

    /** Makes PHP keep its sessions at `$address`, by default that in `session.save_path`. */
    public static function register(?string $address = null): self
    {
        $isInSavePath = $address === null;
        $address ??= (string) ini_get('session.save_path');
        $handler = new self(Secret::take($address));
        if (session_status() === PHP_SESSION_ACTIVE || !session_set_save_handler($handler, false)) {
            throw new \LogicException(
                'it is too late for the session handler: turn `session.auto_start` off, '
                . 'and register the handler before session_start and any output'
            );
        }
        $handler->trap = $isInSavePath ? new FilesTrap() : null;
        // `load` refuses an unknown cookie anyway, but only PHP can change `session_id()` too.
        if (function_exists('ini_set')) {
            ini_set('session.use_strict_mode', '1');
        }
        self::undoUploadProgress();
        header_register_callback(fn () => $handler->beforeHeaders());
        PageEnd::schedule(fn () => $handler->finish());
        return $handler;
    }

    /** @param string $id */
    public function read($id): string
    {
        $isSecondAttempt = $this->failureStatus === 503;
        $data = parent::read($id);
        if ($isSecondAttempt) {
            http_response_code(200);
        }
        $this->buffer->hold($this->options()->bufferLen);
        return $data;
    }

    public function close(): bool
    {
        parent::close();
        if (Caller::find()->name !== 'session_regenerate_id') {
            $this->filterCookies();
            $this->buffer->release();
        }
        return true;
    }

    protected function fail(int $status): void
    {
        parent::fail($status);
        $this->buffer->discard();
        $this->showFailure();
    }

    /** PHP records an upload's progress before any script, and its files handler changes the ID. */
    private static function undoUploadProgress(): void
    {
        $id = Cookie::received();
        if ($id !== null && isset($_POST[(string) ini_get('session.upload_progress.name')])) {
            Cookie::filter(static fn (): bool => false);
            session_id($id);
        }
    }

    private function beforeHeaders(): void
    {
        if ($this->isOpen && session_status() === PHP_SESSION_ACTIVE) {
            try {
                $this->saveEarly((string) session_encode());
            } catch (\Throwable $error) {
                // The page may still remove the unserialisable value before its final save.
                error_log("raftcached: headers leave before the save: {$error->getMessage()}");
            }
        }
        // Without any output, headers leave after PHP has shut down its autoloading and PCRE.
        if (!$this->hasFinished) {
            $this->settle();
            $this->failIfDisplaced();
            $this->filterCookies();
        }
        $this->showFailure();
    }

    private function finish(): void
    {
        try {
            if ($this->isOpen) {
                OutputBuffer::runCallbacks();
                session_write_close();
            }
        } finally {
            $this->settle();
            if ($this->failIfDisplaced()) {
                $this->buffer->discard();
            }
            $this->filterCookies();
            $this->hasFinished = true;
        }
    }

    private function failIfDisplaced(): bool
    {
        $isDisplaced = $this->session === null && $this->trap !== null && $this->trap->spring();
        if ($isDisplaced) {
            error_log(FilesTrap::CAUSE);
            $this->failureStatus = 500;
            $this->showFailure();
        }
        return $isDisplaced;
    }

    private function showFailure(): void
    {
        if ($this->failureStatus !== null && !headers_sent()) {
            header_remove('Location');
            // Unlike http_response_code, this also replaces a status line that the page has set.
            header('Cache-Control: no-store', true, $this->failureStatus);
        }
    }
}
