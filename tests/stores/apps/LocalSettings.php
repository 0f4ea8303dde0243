<?php
$wgSecretKey = 'for tests';
$wgCookiePrefix = 'wiki';
$wgDBtype = 'sqlite';
$wgDBname = 'my_wiki';
$wgSQLiteDataDir = __DIR__;
$wgServer = 'http://127.0.0.1';
$wgLocalisationCacheConf['storeClass'] = LCStoreNull::class;

// PAGE settings

if (!empty($_COOKIE['lifetime'])) {
    $wgObjectCacheSessionExpiry = (int) $_COOKIE['lifetime'];
}
