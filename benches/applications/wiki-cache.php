<?php

// Part of MediaWiki's settings. Each page ends with `cache COMMANDS SPENT;`, where SPENT is the
// time that the page has waited for its object cache, in microseconds.

declare(strict_types=1);

$meter = new class () {
    public Memcached $client;
    public int $commandCount = 0;
    public int $spentNs = 0;

    public function __call(string $method, array $arguments): mixed
    {
        $began = hrtime(true);
        $result = $this->client->$method(...$arguments);
        $this->spentNs += hrtime(true) - $began;
        $this->commandCount += preg_match('/Option|Result/', $method) ? 0 : 1;
        return $result;
    }
};

$wgMainCacheType = 'memcached-pecl';
$wgObjectCaches[$wgMainCacheType]['factory'] = fn (array $settings): BagOStuff => new class (
    $settings + ['servers' => $GLOBALS['wgMemCachedServers'], 'persistent' => false],
    $meter
) extends MemcachedPeclBagOStuff {
    public function __construct(array $settings, object $meter)
    {
        parent::__construct($settings);
        $meter->client = $this->client;
        $this->client = $meter;
    }
};

$wgHooks['AfterFinalPageOutput'][] = function () use ($meter): void {
    printf('cache %d %d;', $meter->commandCount, intdiv($meter->spentNs, 1000));
};
