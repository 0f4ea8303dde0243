<?php

declare(strict_types=1);

namespace Raftcached\Session\Tests;

use PHPUnit\Framework\TestCase;
use Raftcached\Session\Options;

final class OptionsTest extends TestCase
{
    /**
     * @testWith ["localhost", "tcp://localhost:11211"]
     *           [" tcp://agent.example:7/\r\n", "tcp://agent.example:7"]
     *           ["[::1]:7?", "tcp://[::1]:7"]
     *           ["unix:///run/a.sock?retry=0", "unix:///run/a.sock"]
     */
    public function testAddressesBecomeEndpoints(string $address, string $endpoint): void
    {
        self::assertSame($endpoint, (new Options($address, ''))->endpoint);
    }

    /**
     * @testWith ["", "HOST:PORT"]
     *           ["/var/lib/php/sessions", "unix:///PATH"]
     *           ["a:1,b:2", "local agent"]
     *           ["a:65536", "HOST:PORT"]
     *           ["tcp://ann:secret@a", "user=NAME"]
     *           ["a?user=ann&password=top&secret", "after `password`"]
     *           ["a?password=secret", "both"]
     *           ["a?password_file=/missing", "cannot read"]
     *           ["a?old_files=/missing", "name a directory"]
     *           ["a?old_files=", "name a directory"]
     *           ["a?lock_ttl=0", "from 1 to"]
     *           ["a?lock_ttl=3s", "`3s`"]
     *           ["a?prefix=a%20b", "without spaces"]
     */
    public function testMistakesAreNamedWithoutThePassword(string $address, string $advice): void
    {
        $this->expectExceptionMessage($advice);
        $this->expectExceptionMessageMatches('/^(?!.*secret)/');
        new Options($address, '');
    }

    /**
     * @testWith ["a", null, 60]
     *           ["a?lock_ttl=10", 10, 12]
     *           ["a?lock_wait=0", null, 0]
     */
    public function testTheWaitOutlastsTheLock(string $address, ?int $ttlS, int $waitS): void
    {
        $options = new Options($address, '');
        self::assertSame([$ttlS, $waitS], [$options->lockTtlS, $options->lockWaitS]);
    }

    public function testAPasswordKeepsItsPlusSigns(): void
    {
        $options = new Options('a?user=a&password=b+%26=', '');
        self::assertSame('a b+&=', $options->credentials->reveal());
    }

    public function testAValidIdFitsIntoTheKeyOfItsLock(): void
    {
        $ids = ['aZ0,-_', str_repeat('a', 240), str_repeat('a', 241), '', "a\n", 'a b', 'lock.a'];
        $valid = array_filter($ids, [new Options('a', 'sess:'), 'isValidId']);
        self::assertSame([0, 1], array_keys($valid));
    }
}
