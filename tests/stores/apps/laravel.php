<?php
// An application of Laravel in one file, whose pages count clicks.
use Illuminate\Cache\RateLimiting\Limit;
use Illuminate\Contracts;
use Illuminate\Foundation;
use Illuminate\Foundation\Bootstrap;
use Illuminate\Http\Request;
use Illuminate\Routing\Middleware\ThrottleRequests;
use Illuminate\Support\Facades\RateLimiter;
use Illuminate\Support\Facades\Route;

require 'Illuminate/autoload.php';
if (is_file('Sessions.php')) {
    require 'Sessions.php';
}

class AppServiceProvider extends Illuminate\Support\ServiceProvider
{
    public function boot(): void
    {
        // PAGE provider
        // REDIS_PAGE redis-provider

        Route::middleware([
            Illuminate\Cookie\Middleware\EncryptCookies::class,
            Illuminate\Session\Middleware\StartSession::class,
        ])->group(routes(...));
        if (isset($_GET['client'])) {
            limited_routes($_GET['client']);
        }
    }
}

/** The pages that limiters.py describes. As in a new application, the cache is in database 1. */
function limited_routes(string $client): void
{
    config([
        'database.redis.cache' => ['database' => 1] + config('database.redis.sessions'),
        'cache.stores.redis' => ['driver' => 'redis', 'connection' => 'cache'],
        'cache.default' => 'redis',
    ]);
    $brief = Limit::perMinute(1);
    // Laravel truncates times to whole seconds.
    $brief->decayMinutes = 2 / 60;
    foreach (['hourly' => Limit::perHour(3), 'brief' => $brief] as $page => $limit) {
        RateLimiter::for($page, fn () => $limit->by($client));
        Route::get("/$page", fn () => '')->middleware(ThrottleRequests::class . ":$page");
    }
}

function routes(): void
{
    $read = function () {
        require __DIR__ . '/backend.php';
        return (string) session('clicks');
    };
    $click = function () use ($read) {
        session()->increment('clicks');
        return $read();
    };
    Route::get('/', $click);
    Route::get('/read', $read);
    Route::get('/login', function () use ($click) {
        session()->regenerate(true);
        return $click();
    });
    Route::get('/logout', fn () => (string) session()->invalidate());
    Route::get('/large', fn () => session(['large' => random_bytes(2 << 20)]));
    Route::get('/locked', function () use ($click) {
        // Without the lock, parallel requests would overlap here.
        usleep(50_000);
        return $click();
    })->block();
}

/** Takes the place of the files in config/. */
class Settings
{
    public function bootstrap(Foundation\Application $app): void
    {
        $lifetime = $_COOKIE['lifetime'] ?? null;
        $app['env'] = 'production';
        $app->instance('config', new Illuminate\Config\Repository([
            'app' => ['key' => str_repeat('k', 32), 'cipher' => 'AES-256-CBC', 'providers' => [
                Illuminate\Cache\CacheServiceProvider::class,
                Illuminate\Cookie\CookieServiceProvider::class,
                Illuminate\Encryption\EncryptionServiceProvider::class,
                Illuminate\Redis\RedisServiceProvider::class,
                Illuminate\Session\SessionServiceProvider::class,
                AppServiceProvider::class,
            ]],
            // The key prefixes of a new Laravel 8 application.
            'cache' => ['prefix' => 'laravel_cache'],
            'database' => ['redis' => ['options' => ['prefix' => 'laravel_database_']]],
            'logging' => ['default' => 'errors', 'channels' => ['errors' => ['driver' => 'errorlog']]],
            'session' => [
                'driver' => env('SESSION_DRIVER'),
                'store' => env('SESSION_STORE'),
                'connection' => env('SESSION_CONNECTION'),
                'lifetime' => $lifetime ? $lifetime / 60 : (int) env('SESSION_LIFETIME'),
                // Laravel's nearest to a session without a lifetime.
                'expire_on_close' => $lifetime === '0',
                'cookie' => 'laravel_session', 'path' => '/', 'domain' => null, 'secure' => false,
                'lottery' => [2, 100],
            ],
        ]));
    }
}

class Kernel extends Foundation\Http\Kernel
{
    protected $bootstrappers = [
        Bootstrap\LoadEnvironmentVariables::class,
        Settings::class,
        Bootstrap\HandleExceptions::class,
        Bootstrap\RegisterFacades::class,
        Bootstrap\RegisterProviders::class,
        Bootstrap\BootProviders::class,
    ];
}

/** Renders errors without templates, which would have to be compiled. */
class Errors extends Foundation\Exceptions\Handler
{
    public function render($request, Throwable $error)
    {
        $status = $error instanceof Illuminate\Http\Exceptions\ThrottleRequestsException ? 429 : 500;
        return new Illuminate\Http\Response($error->getMessage(), $status);
    }
}

$app = new Foundation\Application(__DIR__);
$app->instance('files', new Illuminate\Filesystem\Filesystem());
$app->singleton(Contracts\Debug\ExceptionHandler::class, Errors::class);
$kernel = $app->make(Kernel::class);
$request = Request::capture();
$kernel->terminate($request, $kernel->handle($request)->send());
