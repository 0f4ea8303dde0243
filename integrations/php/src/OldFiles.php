<?php

declare(strict_types=1);

namespace Raftcached\Session;

/**
 * The directory in which a site kept its sessions before.
 *
 * No page runs while its session has a current file, which would bring it back after a logout.
 *
 * @internal
 */
final class OldFiles
{
    public string $directory;

    private int $depth;
    private string $namePrefix;

    /** @param string $savePath a directory, or `DEPTH;DIRECTORY`, or `DEPTH;MODE;DIRECTORY` */
    public function __construct(string $savePath, string $namePrefix)
    {
        $parts = explode(';', $savePath, 3);
        $this->directory = (string) array_pop($parts);
        $this->depth = max(0, (int) ($parts[0] ?? 0));
        $this->namePrefix = $namePrefix;
    }

    /**
     * Gives the session's data to `$store` and deletes its file, if it has a current one.
     *
     * @param \Closure(string): void $store
     * @throws StoreException
     */
    public function move(string $id, Lifetime $lifetime, \Closure $store): void
    {
        $levels = preg_replace('/./', '$0/', substr($id, 0, $this->depth));
        $path = "$this->directory/$levels$this->namePrefix$id";
        // Another page may delete the file at any time, and frameworks throw on warnings.
        set_error_handler(static fn (): bool => true, E_WARNING);
        try {
            $file = self::isCurrent($path, $lifetime) ? fopen($path, 'r+e') : false;
            $isMoved = $file !== false && self::moveOpen($file, $path, $store);
            if (!$isMoved && self::isCurrent($path, $lifetime)) {
                throw new StoreException(
                    "cannot move a session out of `$this->directory`: "
                    . "PHP's user must own the file, and be allowed to delete it"
                );
            }
        } finally {
            restore_error_handler();
        }
    }

    private static function isCurrent(string $path, Lifetime $lifetime): bool
    {
        clearstatcache();
        return filetype($path) === 'file'
            && ($lifetime->seconds === 0 || time() - (int) filemtime($path) <= $lifetime->seconds);
    }

    /** @param resource $file */
    private static function moveOpen($file, string $path, \Closure $store): bool
    {
        try {
            $status = flock($file, LOCK_EX) ? fstat($file) : false;
            if ($status === false || $status['nlink'] === 0) {
                return false;
            }
            // Only the owner can change the mode. PHP refuses the files of other users, too.
            $isOwn = chmod($path, $status['mode'] & 0777) && is_writable(dirname($path));
            $data = $isOwn ? stream_get_contents($file) : false;
            if ($data === false || strlen($data) !== $status['size']) {
                return false;
            }
            $store($data);
            return unlink($path);
        } finally {
            fclose($file);
        }
    }
}
