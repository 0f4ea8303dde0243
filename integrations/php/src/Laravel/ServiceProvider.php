<?php

declare(strict_types=1);

namespace Raftcached\Session\Laravel;

use Illuminate\Contracts\Foundation\Application;
use Illuminate\Session\Middleware\StartSession as StockMiddleware;
use Illuminate\Session\SessionManager;
use Raftcached\Session\Options;

/** Adds the session driver `raftcached`. Other drivers work as before. */
final class ServiceProvider extends \Illuminate\Support\ServiceProvider
{
    public function register(): void
    {
        $this->mergeConfigFrom(__DIR__ . '/../../config/laravel.php', 'session');
        $this->callAfterResolving('session', function (SessionManager $manager): void {
            $manager->extend('raftcached', function (Application $app): Handler {
                // Laravel's memcached store adds a colon to its prefix before version 11.
                $prefix = 'laravel.sessions' . ((int) $app->version() < 11 ? ':' : '');
                return new Handler(new Options((string) config('session.raftcached'), $prefix, ''));
            });
        });
        $this->app->singleton(
            StockMiddleware::class,
            fn (Application $app) => new StartSession($app->make('session'), fn () => app('cache'))
        );
    }
}
