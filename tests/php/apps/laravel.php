<?php

use Illuminate\Contracts\Debug\ExceptionHandler;
use Illuminate\Foundation;
use Illuminate\Http\Request;
use Illuminate\Support\Facades\Route;

require 'Illuminate/autoload.php';
require 'vendor/autoload.php';

$app = new Foundation\Application(__DIR__);
// Debian's package of Laravel 13 lacks the default configuration.
method_exists($app, 'dontMergeFrameworkConfiguration') && $app->dontMergeFrameworkConfiguration();
$app->singleton(ExceptionHandler::class, Foundation\Exceptions\Handler::class);
$app->booted(function () {
    require 'provider.php';
    $page = fn (Request $request) => App\Shop::response([
        'get' => fn ($name) => session($name),
        'set' => fn ($name, $value) => session()->put($name, $value),
        'rotate' => fn () => session()->regenerate(true),
        'copy' => fn () => session()->regenerate(),
        'logout' => fn () => session()->invalidate(),
        'flash' => fn ($text) => session()->flash('note', $text),
        'flashed' => fn () => session('note'),
        'close' => fn () => session()->save(),
        'start' => fn () => session()->start(),
    ], $request->query('do', ''));
    Route::get('/plain', fn () => '');
    $route = Route::get('/', $page)->middleware(Illuminate\Session\Middleware\StartSession::class);
    if (isset($_GET['block'])) {
        $route->block(60, 60);
    }
});
$kernel = $app->make(Foundation\Http\Kernel::class);
// Errors in JSON need no templates.
$_SERVER['HTTP_ACCEPT'] = 'application/json';
if (isset($_GET['before'])) {
    // Like Octane, serve another visitor first, and then clear the session object.
    $kernel->handle(Request::create("/?do=$_GET[before]", 'GET', [], [], [], $_SERVER));
    session()->flush();
    session()->regenerate();
}
$request = Request::capture();
$kernel->terminate($request, $kernel->handle($request)->send());
