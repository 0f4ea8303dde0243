<?php

declare(strict_types=1);

namespace Raftcached\Session;

/**
 * A stored value is corrupt, or has an unknown format.
 *
 * @internal
 */
final class UndecodableException extends \RuntimeException
{
    /** The line for the log, with too little of the ID to serve as a cookie. */
    public function describe(string $id): string
    {
        return 'raftcached: session ' . substr($id, 0, 8) . '... is undecodable, because '
            . "{$this->getMessage()}; it stays in the store, and its user gets a new ID";
    }
}
