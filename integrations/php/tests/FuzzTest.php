<?php

declare(strict_types=1);

namespace Raftcached\Session\Tests;

use PHPUnit\Framework\TestCase;
use Raftcached\Session\Codec;
use Raftcached\Session\Connection;
use Raftcached\Session\Options;
use Raftcached\Session\StoreException;
use Raftcached\Session\UndecodableException;

/** Mutates valid input. Any warning or undeclared exception fails. Reads SEED and FUZZ_RUNS. */
final class FuzzTest extends TestCase
{
    public function testStoredValuesDecodeOrAreRefused(): void
    {
        self::fuzz(UndecodableException::class, static function (): void {
            [$data, $body] = self::randomFastLz(mt_rand(1, 2));
            $flags = 80;
            if (function_exists('gzcompress') && mt_rand(0, 3) === 0) {
                [$body, $flags] = [gzcompress($data), 48];
            }
            $value = pack('V', strlen($data)) . $body;
            try {
                self::assertSame($data, Codec::decode($value, $flags));
            } catch (UndecodableException $error) {
                self::fail("a valid value is refused: {$error->getMessage()}");
            }
            $value = self::mutate($value);
            $decoded = Codec::decode($value, $flags);
            self::assertSame(unpack('V', $value)[1], strlen($decoded));
        });
    }

    public function testRepliesAreWholeOrRefused(): void
    {
        self::fuzz(StoreException::class, static function (): void {
            $stream = fopen('php://memory', 'r+');
            fwrite($stream, self::mutate("VA 10 c12 t-1 f80\r\nab\r\nEN\r\ncd\r\nHD\r\n"));
            rewind($stream);
            $reply = (new Connection($stream))->receive();
            $reply->expect('VA');
            self::assertSame(sscanf($reply->line, 'VA %d')[0], strlen($reply->value));
            self::assertIsNumeric($reply->flag('c'));
        });
    }

    public function testAddressesGiveSafeKeysOrAreRefused(): void
    {
        self::fuzz(\InvalidArgumentException::class, static function (): void {
            $options = new Options(self::mutate('tcp://[::1]:1?prefix=sess%3Aa%21&retry=1'), '');
            self::assertMatchesRegularExpression('/^[!-~]+$/D', $options->lockKey('a'));
        });
    }

    private static function fuzz(string $refusal, \Closure $run): void
    {
        $first = (int) getenv('SEED');
        for ($seed = $first; $seed < $first + (int) (getenv('FUZZ_RUNS') ?: 3000); $seed++) {
            mt_srand($seed);
            try {
                $run();
            } catch (\Throwable $error) {
                if (!$error instanceof $refusal) {
                    self::fail("replay with SEED=$seed phpunit\n$error");
                }
            }
        }
    }

    private static function mutate(string $input): string
    {
        for ($count = mt_rand(1, 3); $count > 0; $count--) {
            $bytes = ['', chr(mt_rand(0, 255)), "\0", "\xff\xff\xff", '99999999', "\r\n"];
            $cutLen = [0, 1, 1, 1, 2, strlen($input)][mt_rand(0, 5)];
            $at = mt_rand(0, strlen($input));
            $input = substr_replace($input, $bytes[mt_rand(0, 5)], $at, $cutLen);
        }
        return $input;
    }

    /** Returns some data, which is copied byte by byte, and the instructions that produce it. */
    private static function randomFastLz(int $level): array
    {
        [$data, $body] = ['a', chr(($level - 1) << 5) . 'a'];
        for ($count = mt_rand(0, 20); $count > 0; $count--) {
            $literal = substr(hash('sha256', (string) mt_rand(), true), 0, mt_rand(1, 32));
            $data .= $literal;
            $len = mt_rand(3, mt_rand(0, 1) ? 12 : [1 => 264, 2 => 4000][$level]);
            $distance = mt_rand(1, min(strlen($data), 70000));
            $near = min($distance - 1, 8191);
            $body .= chr(strlen($literal) - 1) . $literal . chr(min($len - 2, 7) << 5 | $near >> 8);
            if ($len >= 9) {
                $fullCount = $level === 2 ? intdiv($len - 9, 255) : 0;
                $body .= str_repeat("\xff", $fullCount) . chr($len - 9 - 255 * $fullCount);
            }
            $body .= chr($near & 255) . ($near === 8191 ? pack('n', $distance - 8192) : '');
            while ($len-- > 0) {
                $data .= $data[-$distance];
            }
        }
        return [$data, $body];
    }
}
