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
    /** `disable_functions` can remove any of these. */
    private const SOCKET_FUNCTIONS = [
        'socket_cmsg_space', 'socket_create_pair', 'socket_export_stream', 'socket_recvmsg',
        'socket_sendmsg',
    ];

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
        $socket = self::withCloseOnExec($socket);
        stream_set_timeout($socket, $options->timeoutS);
        return new self($socket);
    }

    public function isOpen(): bool
    {
        return is_resource($this->socket) && !feof($this->socket);
    }

    /** Whether the last read has brought the start of another reply. */
    public function hasReceivedMore(): bool
    {
        return stream_get_meta_data($this->socket)['unread_bytes'] > 0;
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

    /**
     * Returns a copy of the socket that programs started by the page do not inherit, because they
     * would keep the lock of a killed page. Streams cannot set that flag, but a descriptor that
     * arrives in a message can have it. Without the extension `sockets`, returns `$socket`.
     *
     * @param resource $socket
     * @return resource
     */
    private static function withCloseOnExec($socket)
    {
        $isPossible = defined('MSG_CMSG_CLOEXEC')
            && array_filter(self::SOCKET_FUNCTIONS, 'function_exists') === self::SOCKET_FUNCTIONS;
        $pair = [];
        if (!$isPossible || !socket_create_pair(AF_UNIX, SOCK_DGRAM, 0, $pair)) {
            return $socket;
        }
        $rights = ['level' => SOL_SOCKET, 'type' => SCM_RIGHTS, 'data' => [$socket]];
        $message = ['controllen' => socket_cmsg_space(SOL_SOCKET, SCM_RIGHTS, 1)];
        if (socket_sendmsg($pair[0], ['iov' => ['.'], 'control' => [$rights]], 0) === 1) {
            socket_recvmsg($pair[1], $message, MSG_CMSG_CLOEXEC);
        }
        $copy = $message['control'][0]['data'][0] ?? null;
        return ($copy === null ? false : socket_export_stream($copy)) ?: $socket;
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
