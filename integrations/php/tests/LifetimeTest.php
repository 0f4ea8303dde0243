<?php

declare(strict_types=1);

namespace Raftcached\Session\Tests;

use PHPUnit\Framework\TestCase;
use Raftcached\Session\Lifetime;
use Raftcached\Session\Options;

final class LifetimeTest extends TestCase
{
    /**
     * @testWith [0, 0]
     *           [1, 2]
     *           [100, 105]
     *           [2591940, 2592000]
     *           [9999999999, 2147483647]
     */
    public function testTheExptimeHasSlack(int $seconds, int $exptime): void
    {
        self::assertSame($exptime, (new Lifetime($seconds))->exptime());
    }

    public function testSlackBeyondThirtyDaysMakesADate(): void
    {
        self::assertGreaterThan(time() + 2591941, (new Lifetime(2591941))->exptime());
    }

    public function testTheFirstTtlOnlyShortens(): void
    {
        $first = fn ($s) => (new Lifetime($s))->first(new Options('a?first_ttl=9', ''))->seconds;
        self::assertSame([9, 8, 9], array_map($first, [0, 8, 10]));
    }
}
