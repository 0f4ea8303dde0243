<?php

declare(strict_types=1);

namespace Raftcached\Session;

/**
 * A socket that speaks memcached's text protocol. Any exception leaves it unusable.
 *
 * The socket is not persistent, so that no page can receive a reply meant for an aborted one.
 *
 * @internal
 */
final class Connection
{
    private const LINE_LEN_MAX = 1024;
    private const CHUNK_LEN = 1 << 18;

    /** @var resource */
    private $socket;

    /** @param resource $socket */
    public function __construct($socket)
    {
        $this->socket = $socket;
    }

    public static function open(Options $options): self
    {
        $socket = stream_socket_client(
            $options->endpoint,
            $number,
            $reason,
            $options->timeoutS,
            STREAM_CLIENT_CONNECT,
            stream_context_create(['socket' => ['tcp_nodelay' => true]])
        );
        if ($socket === false) {
            throw new StoreException("cannot connect ($reason, error $number)");
        }
        stream_set_timeout($socket, $options->timeoutS);
        return new self($socket);
    }

    public function isOpen(): bool
    {
        return is_resource($this->socket) && !feof($this->socket);
    }

    public function send(Secret $commands): void
    {
        $bytes = $commands->reveal();
        while ($bytes !== '') {
            $sentLen = (int) fwrite($this->socket, $bytes);
            if ($sentLen === 0) {
                throw $this->broken();
            }
            $bytes = substr($bytes, $sentLen);
        }
    }

    public function receive(): Reply
    {
        $line = (string) fgets($this->socket, self::LINE_LEN_MAX);
        if (substr($line, -2) !== "\r\n") {
            throw $this->broken();
        }
        $reply = new Reply(substr($line, 0, -2));
        if ($reply->code === 'VA') {
            if (preg_match('/^VA (\d{1,10})[ \r]/', $line, $match) !== 1) {
                throw $this->broken();
            }
            $reply->value = $this->read((int) $match[1]);
            if ($this->read(2) !== "\r\n") {
                throw $this->broken();
            }
        }
        return $reply;
    }

    private function read(int $len): string
    {
        $bytes = '';
        while (strlen($bytes) < $len) {
            $chunk = (string) fread($this->socket, min($len - strlen($bytes), self::CHUNK_LEN));
            if ($chunk === '') {
                throw $this->broken();
            }
            $bytes .= $chunk;
        }
        return $bytes;
    }

    private function broken(): StoreException
    {
        $hasTimedOut = !empty(stream_get_meta_data($this->socket)['timed_out']);
        return new StoreException($hasTimedOut ? 'timed out' : 'the connection broke');
    }
}
