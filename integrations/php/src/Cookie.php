<?php

declare(strict_types=1);

namespace Raftcached\Session;

/**
 * The session cookie in PHP's own request and response.
 *
 * @internal
 */
final class Cookie
{
    public static function received(): ?string
    {
        $value = $_COOKIE[(string) session_name()] ?? null;
        return is_string($value) ? $value : null;
    }

    public static function send(string $id): void
    {
        if (headers_sent() || !ini_get('session.use_cookies')) {
            return;
        }
        $attributes = session_get_cookie_params();
        $attributes['expires'] = $attributes['lifetime'] > 0 ? time() + $attributes['lifetime'] : 0;
        unset($attributes['lifetime']);
        self::filter(static fn (): bool => false);
        setcookie((string) session_name(), $id, $attributes);
    }

    /** Withdraws the session cookies whose value `$allows` refuses, and keeps other cookies. */
    public static function filter(\Closure $allows): void
    {
        $pattern = '/^(?i:Set-Cookie): *' . preg_quote((string) session_name(), '/') . '=([^;]*)/';
        $all = (array) preg_grep('/^Set-Cookie:/i', headers_list());
        $kept = [];
        foreach ($all as $header) {
            if (preg_match($pattern, $header, $match) !== 1 || $allows(urldecode($match[1]))) {
                $kept[] = $header;
            }
        }
        if (count($kept) < count($all) && !headers_sent()) {
            header_remove('Set-Cookie');
            foreach ($kept as $header) {
                header($header, false);
            }
        }
    }
}
