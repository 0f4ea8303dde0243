<?php

declare(strict_types=1);

namespace Raftcached\Session;

/**
 * Notices that an application has put PHP's files handler in place of ours.
 *
 * That handler would take our address for its directory, and show each user an empty session. It
 * gets a directory of its own instead, in which any session's file gives it away.
 *
 * @internal
 */
final class FilesTrap
{
    public const CAUSE = 'raftcached: this application keeps its sessions in files, as a subclass '
        . 'of SessionHandler and the default storage of Symfony do, but session.save_path names '
        . 'raftcached: remove that handler, or give the application its own session.save_path';

    private string $directory;

    public function __construct()
    {
        $this->directory = sys_get_temp_dir() . '/raftcached-displaced';
        // The warnings of `open_basedir` would appear on pages that have no use for the directory.
        if (!@is_dir($this->directory) && @mkdir($this->directory)) {
            chmod($this->directory, 01733);
        }
        @session_save_path($this->directory);
    }

    /** Returns whether the page's session is a file, which is then closed and deleted. */
    public function spring(): bool
    {
        if (!isset($_SESSION) || session_save_path() !== $this->directory) {
            return false;
        }
        // Symfony deletes the file of an empty session, but leaves that of the cookie's ID.
        $ids = (array) preg_grep('/^[\w,-]+$/D', array_unique([session_id(), Cookie::received()]));
        $files = array_filter(array_map(fn ($id) => "$this->directory/sess_$id", $ids), 'is_file');
        if ($files === []) {
            return false;
        }
        session_abort();
        foreach ($files as $file) {
            // A parallel page of the user may have been first.
            @unlink($file);
        }
        return true;
    }
}
