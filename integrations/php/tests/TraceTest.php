<?php

declare(strict_types=1);

namespace Raftcached\Session\Tests;

use PHPUnit\Framework\TestCase;

final class TraceTest extends TestCase
{
    /**
     * @testWith ["ini", "?password=s3cret&user=shop&x=1", "not an option"]
     *           ["argument", "?password=s3cret", "both"]
     *           ["argument", "?password:s3cret", "not an option"]
     *           ["argument", "?retry=1;password=s3cret", "whole number"]
     *           ["argument", "?password_file=/missing;password=s3cret", "cannot read"]
     *           ["late", "?password=s3cret&user=shop", "too late"]
     *           ["ini", "?password=s3cret&user=shop&retry=0", "cannot connect"]
     */
    public function testNoTraceShowsThePassword(string $route, string $query, string $reason): void
    {
        self::assertFailsDiscreetly($route, 'unix://' . __DIR__ . "/missing$query", $reason);
    }

    public function testNoTraceShowsAPasswordBeforeTheHost(): void
    {
        self::assertFailsDiscreetly('ini', 'shop:s3cret@localhost', 'user=NAME');
    }

    /** Uses another process, because the frames of a test contain its data. */
    private static function assertFailsDiscreetly(string $route, string $address, string $why): void
    {
        $words = [PHP_BINARY, __DIR__ . '/trace.php', $route, $address];
        exec(implode(' ', array_map('escapeshellarg', $words)), $lines, $status);
        $output = implode("\n", $lines);
        self::assertSame(0, $status, 'a script that sends no output must end cleanly');
        self::assertStringContainsString($why, $output);
        self::assertStringNotContainsString('s3c', $output);
    }
}
