<?php

namespace App;

use Symfony\Component\HttpFoundation\RedirectResponse;
use Symfony\Component\HttpFoundation\Response;
use Symfony\Component\HttpFoundation\StreamedResponse;

/** Runs the steps in the parameter `do`, such as `login:ann,add:tea`, and shows the session. */
final class Shop
{
    private const NAMES = ['user', 'cart', 'token', 'verified', 'colour', 'size', 'text'];

    /** @param array<string, \Closure> $session get, set, rotate, logout, and further steps */
    public static function page(array $session, string $steps): string
    {
        ['get' => $get, 'set' => $set] = $session;
        $actions = $session + [
            'add' => fn ($item) => $set('cart', [...$get('cart') ?? [], $item]),
            'login' => fn ($user) => [$session['rotate'](), $set('user', $user)],
            'submit' => fn ($user) => $get('token') === null
                || [$session['rotate'](), $set('token', null), $set('user', $user)],
            'forget' => fn ($name) => $set($name, null),
            'fill' => fn ($len) => $set('text', substr(implode(' ', range(0, $len >> 1)), 0, $len)),
            'prose' => fn ($len) => $set('text', self::prose($len)),
            'take' => fn ($name) => [$get($name), $set($name, null)][0],
            'verify' => fn () => $set('verified', $get('user')),
            'wait' => fn () => self::wait(),
            // No release has this class.
            'coupon' => fn () => $set('coupon', unserialize('O:6:"Coupon":0:{}')),
            'throw' => fn () => intdiv(1, 0),
            'closure' => fn () => $set('token', fn () => 0),
        ];
        // Symfony starts the session on first use.
        $get('user');
        $shown = [];
        foreach (array_filter(explode(',', $steps)) as $step) {
            $arguments = explode(':', $step);
            $name = array_shift($arguments);
            $shown[$name] = $actions[$name](...$arguments);
        }
        return json_encode(array_combine(self::NAMES, array_map($get, self::NAMES)) + $shown);
    }

    /** The page in Symfony or Laravel, where the last step may select another kind of response. */
    public static function response(array $session, string $steps): Response
    {
        $endings = ['redirect' => fn () => null, 'stream' => fn () => null];
        $body = self::page($session + $endings, $steps);
        if (preg_match('/\bstream$/', $steps)) {
            return new StreamedResponse([self::class, 'stream']);
        }
        $redirects = preg_match('/\bredirect$/', $steps);
        return $redirects ? new RedirectResponse('/') : new Response($body);
    }

    public static function stream(): void
    {
        echo "first\n";
        ob_get_level() && ob_flush();
        flush();
        self::wait();
        echo "last\n";
    }

    /** See SlowPage in tests/stores/slow/browser.py. */
    private static function wait(): string
    {
        return fread(fsockopen('127.0.0.1', (int) $_COOKIE['backend']), 1);
    }

    /** Repeats words at many distances, so that a compressor uses all of its instructions. */
    private static function prose(int $len): string
    {
        $word = fn ($index) => md5(crc32($index) % intdiv($len, 200));
        $text = str_repeat('-', 600) . implode(array_map($word, range(0, $len >> 5)));
        return substr($text, 0, $len);
    }
}
