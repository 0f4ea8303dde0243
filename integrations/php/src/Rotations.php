<?php

declare(strict_types=1);

namespace Raftcached\Session;

/**
 * Short-lived markers that tell a change of the ID from a logout, because both delete the item.
 *
 * Only a page that has already read the item asks for them, so they give an old cookie nothing.
 * They consist of digests, and so reveal neither data nor an ID. A missing marker means a logout.
 *
 *     raftcached:moved:OLD   NEW, the data that the old ID had, and the outline of the new data
 *     raftcached:alive:NEW   empty; a logout deletes it
 *
 * @internal
 */
final class Rotations
{
    private const MOVED = 'raftcached:moved:';
    private const ALIVE = 'raftcached:alive:';
    private const TTL_S = 60;
    private const CHAIN_LEN_MAX = 16;

    private Pipeline $pipeline;

    public function __construct(Pipeline $pipeline)
    {
        $this->pipeline = $pipeline;
    }

    /**
     * Digests the names of the entries that have a value, on two levels. A login and a logout
     * differ in these, whereas two runs of one login differ only in tokens and times.
     *
     * @param mixed[] $entries
     */
    public static function outline(array $entries): string
    {
        $names = [];
        foreach (array_filter($entries) as $name => $value) {
            $inner = is_array($value) ? array_keys(array_filter($value)) : [];
            $names[$name] = array_filter($inner, 'is_string');
            sort($names[$name], SORT_STRING);
        }
        ksort($names, SORT_STRING);
        return self::digest(serialize($names));
    }

    /** @return string[] the commands that precede the deletion of `$oldKey` */
    public static function mark(string $oldKey, string $data, string $key, string $outline): array
    {
        $value = implode(' ', [self::digest($key), self::digest($data), $outline]);
        return [
            self::add(self::ALIVE . self::digest($key), ''),
            self::add(self::MOVED . self::digest($oldKey), $value),
        ];
    }

    /** The command that accompanies a logout. */
    public static function unmark(string $key): string
    {
        return 'md ' . self::ALIVE . self::digest($key);
    }

    /** Whether `$key` was rotated, and had exactly `$data` by then. */
    public function leftBehind(string $key, string $data): bool
    {
        return ($this->readMove(self::digest($key))[1] ?? null) === self::digest($data);
    }

    /**
     * Returns the outline with which the session of `$key` lives on under another ID, if it does.
     *
     * @param string $ownKey a successor that does not count
     */
    public function follow(string $key, string $ownKey = ''): ?string
    {
        $name = self::digest($key);
        $outline = null;
        for ($len = 0; $len < self::CHAIN_LEN_MAX; $len++) {
            $move = $this->readMove($name);
            if ($move === null) {
                $isOther = $outline !== null && $name !== self::digest($ownKey);
                return $isOther && $this->read(self::ALIVE . $name) !== null ? $outline : null;
            }
            $name = $move[0];
            $outline = $move[2];
        }
        return null;
    }

    /** Of two simultaneous rotations, the first one counts. */
    private static function add(string $marker, string $value): string
    {
        return "add $marker 0 " . self::TTL_S . ' ' . strlen($value) . "\r\n$value";
    }

    /** @return string[]|null */
    private function readMove(string $name): ?array
    {
        $value = (string) $this->read(self::MOVED . $name);
        return preg_match('/^\w{32} \w{32} \w{32}$/D', $value) === 1 ? explode(' ', $value) : null;
    }

    private function read(string $marker): ?string
    {
        $reply = $this->pipeline->run("mg $marker v")[0];
        return $reply->expect('VA', 'EN') === 'VA' ? $reply->value : null;
    }

    private static function digest(string $text): string
    {
        return substr(hash('sha256', $text), 0, 32);
    }
}
