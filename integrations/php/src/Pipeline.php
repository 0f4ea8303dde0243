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

    /**
     * Like `run`, for a first command that must differ each time it is sent.
     *
     * @param \Closure(): string $compose
     * @return Reply[]
     */
    public function runFresh(\Closure $compose, string ...$commands): array;

    /**
     * Runs `$commands` and then `$trailer`. If they travel on `$holder`, gives that connection up
     * instead of waiting for the trailer, so that its locks end even if the trailer fails.
     *
     * @param string[] $commands
     * @param string[] $trailer
     * @return Reply[] the replies to `$commands`, and any replies to `$trailer` that have arrived
     */
    public function runAndLeave(Connection $holder, array $commands, array $trailer): array;
}
