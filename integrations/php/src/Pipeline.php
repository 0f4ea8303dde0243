<?php

declare(strict_types=1);

namespace Raftcached\Session;

/**
 * Runs commands in one round trip.
 *
 * @internal
 */
interface Pipeline
{
    /**
     * Returns one reply for each command. A failure is a reply too, because the other commands
     * may have succeeded.
     *
     * @param string ...$commands without the final line end; each must be safe to repeat
     * @return Reply[]
     */
    public function run(string ...$commands): array;
}
