<?php

declare(strict_types=1);

namespace Raftcached\Session;

/**
 * Expands FastLZ, the default compression of php-memcached.
 *
 * Each instruction begins with a byte of three high bits H and five low bits L. In the first
 * instruction, H is the level minus 1 and counts as 0.
 *
 *     H = 0    L + 1 literal bytes follow.
 *     H > 0    Repeat H + 2 bytes, from a distance of 256 * L + (next byte) + 1.
 *     H = 7    A byte before that of the distance adds to the length.
 *
 * At level 2, another length byte follows each 255, and two more bytes add to the largest distance.
 *
 * @internal
 */
final class FastLz
{
    private const NEAR_DISTANCE_MAX = 8192;

    private string $input;
    private int $at = 0;
    private int $level = 1;

    private function __construct(string $input)
    {
        $this->input = $input;
    }

    /** @throws UndecodableException */
    public static function expand(string $input, int $lenMax): string
    {
        $reader = new self($input);
        $first = $reader->byte();
        $reader->level = ($first >> 5) + 1;
        self::check($reader->level <= 2);
        $output = $reader->take(($first & 31) + 1);
        while ($reader->at < strlen($input)) {
            $instruction = $reader->byte();
            if ($instruction < 32) {
                $output .= $reader->take($instruction + 1);
                continue;
            }
            $len = $reader->matchLen($instruction >> 5);
            $distance = $reader->distance($instruction & 31);
            self::check($distance <= strlen($output) && strlen($output) + $len <= $lenMax);
            // A match that is longer than its distance repeats itself.
            $output .= str_pad('', $len, substr($output, -$distance, $len));
        }
        return $output;
    }

    private function matchLen(int $high): int
    {
        $len = $high + 2;
        $continues = $high === 7;
        while ($continues) {
            $more = $this->byte();
            $len += $more;
            $continues = $this->level === 2 && $more === 255;
        }
        return $len;
    }

    private function distance(int $low): int
    {
        $distance = 256 * $low + $this->byte() + 1;
        if ($this->level === 2 && $distance === self::NEAR_DISTANCE_MAX) {
            $distance += (int) unpack('n', $this->take(2))[1];
        }
        return $distance;
    }

    private function byte(): int
    {
        return ord($this->take(1));
    }

    private function take(int $len): string
    {
        $this->at += $len;
        self::check($this->at <= strlen($this->input));
        return substr($this->input, $this->at - $len, $len);
    }

    private static function check(bool $isValid): void
    {
        if (!$isValid) {
            throw new UndecodableException('its FastLZ data is corrupt');
        }
    }
}
