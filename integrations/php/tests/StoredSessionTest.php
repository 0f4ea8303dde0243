<?php

declare(strict_types=1);

namespace Raftcached\Session\Tests;

use PHPUnit\Framework\TestCase;
use Raftcached\Session\Lifetime;
use Raftcached\Session\Options;
use Raftcached\Session\StoredSession;

final class StoredSessionTest extends TestCase
{
    private const LOCK = 'ms lock.a 32 ME c T30 Lhold|TOKEN; mg a v c t f => ';
    private const LOCKED = self::LOCK . 'HD c1; VA 3 c7 t7260 f0|old';
    private const HELD = self::LOCK . 'HD c1 L; VA 3 c7 t7260 f0|old';
    private const REFUSED = self::LOCK . 'NS; VA 5 c6 t7260 f0|stale';
    private const READ = 'mg a v c t f => VA 3 c7 t7260 f0|old';
    private const SAVE = 'cas a 0 7260 3 7|new; mg a c u; md lock.a C1 => ';
    private const DIGEST_OF_B = '3e23e8160039594a33894f6564e1b134';

    private Transcript $transcript;
    private string $address = 'agent';

    public function testAReadSeparatesTheSaveFromTheUnlock(): void
    {
        self::save($this->load(self::LOCKED, self::SAVE . 'STORED; HD c8; HD'));
    }

    public function testTheReadBesideARefusedLockIsDiscarded(): void
    {
        $polls = ['mg lock.a v c => VA 1 c1|1', 'mg a v f u => VA 1 f0|x', 'mg lock.a v c => EN'];
        self::assertSame('old', $this->load(self::REFUSED, ...$polls, ...[self::HELD])->data());
    }

    public function testAPageDeletesOnlyItsOwnAbandonedLock(): void
    {
        $poll = 'mg lock.a v c => VA 32 c5|TOKEN';
        $this->load(self::REFUSED, $poll, 'md lock.a C5 => HD', self::HELD);
    }

    public function testTheReleaseOfAHeldLockIsNotAwaited(): void
    {
        $save = 'cas a 0 7260 3 7|new & mg a c u; md lock.a C1 => STORED';
        self::save($this->load(self::HELD, $save));
        self::save($this->load(self::HELD, '& md lock.a C1 => '), 'old');
    }

    public function testTheReleaseIsAwaitedWherePagesMayNotWait(): void
    {
        $this->address = 'agent?lock_wait=0';
        self::save($this->load(self::HELD, 'md lock.a C1 => HD'), 'old');
    }

    public function testALockWithATtlIsNotHeld(): void
    {
        $this->address = 'agent?lock_ttl=5';
        $locked = str_replace('T30 Lhold', 'T5', self::LOCKED);
        self::save($this->load($locked, 'md lock.a C1 => HD'), 'old');
    }

    /**
     * @testWith ["SERVER_ERROR no quorum", "no quorum"]
     *           ["NF", "NF"]
     *           ["VA 0", "VA 0"]
     *           ["VA 0 c0 t1 f0", "without -C"]
     */
    public function testOnlyEnIsAMiss(string $reply, string $message): void
    {
        $this->expectExceptionMessage($message);
        $this->load("mg a v c t f => $reply");
    }

    public function testAFailedRefreshFailsNoPage(): void
    {
        $read = 'mg a v c t f => VA 3 c7 t7000 f0|new';
        self::save($this->load($read, 'mg a T7260 => SERVER_ERROR no quorum'));
    }

    public function testADeletedSessionIsNotCreatedAgain(): void
    {
        $session = $this->load(self::READ, 'cas a 0 7260 3 7|new => NOT_FOUND');
        self::save($session);
        self::save($session, 'newer');
        self::assertTrue($session->hasEnded());
    }

    public function testEqualBytesAreASuccessOnlyAfterALostReply(): void
    {
        $reread = 'mg a v c f u => VA 3 c8 f0|new';
        self::save($this->load(self::LOCKED, self::SAVE . 'EXISTS again; HD c8; NF', $reread));
        $session = $this->load(self::LOCKED, self::SAVE . 'EXISTS; HD c8; NF', $reread);
        $this->expectExceptionMessage('lost its lock');
        self::save($session);
    }

    public function testReopeningANewSessionIsNoUse(): void
    {
        $session = $this->load(
            'mg a v c t f => EN',
            'add a 0 7260 3|new => STORED',
            'mg a v c t f u => VA 3 c7 t7260 f0|new'
        );
        self::save($session);
        $session->load(new Lifetime(7200), false);
        self::assertSame('new', $session->data());
    }

    public function testASecondSaveReadsAgainAndKeepsALargeCasUnique(): void
    {
        $session = $this->load(
            'mg a v c t f => EN',
            'add a 0 7260 3|new => STORED',
            'mg a v c f u => VA 3 c18446744073709551615 f0|new',
            'cas a 0 7260 5 18446744073709551615|newer => STORED'
        );
        self::save($session);
        self::save($session, 'newer');
    }

    /**
     * @testWith ["fresh", "fresh"]
     *           ["stale", ""]
     */
    public function testAnOvertakenPageGetsOnlyTheLastData(string $seen, string $data): void
    {
        $digest = substr(hash('sha256', 'fresh'), 0, 32);
        $session = $this->load(
            self::REFUSED,
            'mg lock.a v c => VA 1 c1|1',
            "mg a v f u => VA 5 f0|$seen",
            'mg lock.a v c => EN',
            self::LOCK . 'HD c1; EN',
            "mg raftcached:moved:# v => VA 98|$digest $digest $digest"
        );
        self::assertSame([true, $data], [$session->hasEnded(), $session->data()]);
    }

    public function testANewIdDoesNotOutliveALogout(): void
    {
        $old = $this->load(
            self::READ,
            'add b 0 7260 3|new => STORED',
            'mg a s u => HD s3',
            'add raftcached:alive:# 0 60 0|; add raftcached:moved:# 0 60 98|# # #; md a'
            . ' => STORED; STORED; NF',
            // The only marker is this page's own.
            'mg raftcached:moved:# v => VA 98|' . str_repeat(self::DIGEST_OF_B . ' ', 2)
            . self::DIGEST_OF_B,
            'mg raftcached:moved:# v => EN',
            'md raftcached:alive:#; md b => HD; HD'
        );
        $old->deleteLater();
        $new = new StoredSession($this->transcript, new Options('agent', ''), 'b');
        $new->succeed($old, fn () => []);
        self::save($new);
        self::assertTrue($new->hasEnded());
    }

    protected function assertPostConditions(): void
    {
        self::assertSame([], $this->transcript->left);
    }

    private function load(string ...$roundTrips): StoredSession
    {
        $this->transcript = new Transcript($roundTrips);
        $session = new StoredSession($this->transcript, new Options($this->address, ''), 'a');
        $session->load(new Lifetime(7200), strpos($roundTrips[0], 'lock.') !== false);
        return $session;
    }

    private static function save(StoredSession $session, string $data = 'new'): void
    {
        $session->save($data, new Lifetime(7200));
    }
}
