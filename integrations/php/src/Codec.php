<?php

declare(strict_types=1);

namespace Raftcached\Session;

/**
 * Decodes the strings that php-memcached stores. A compressed value begins with its original
 * length in four little-endian bytes.
 *
 * @internal
 */
final class Codec
{
    /** Keeps a corrupt length from exhausting PHP's memory. */
    public const DECODED_LEN_MAX = 32 << 20;
    /** The other bits belong to the application. */
    private const FORMAT_MASK = 0xffff;
    private const ZLIB = 0x30;
    private const FASTLZ = 0x50;

    /** @throws UndecodableException */
    public static function decode(string $value, int $flags): string
    {
        $format = $flags & self::FORMAT_MASK;
        if ($format === 0) {
            return $value;
        }
        if ($format !== self::ZLIB && $format !== self::FASTLZ) {
            throw new UndecodableException("its flags $flags name an unknown format");
        }
        $len = strlen($value) > 4 ? (int) unpack('V', $value)[1] : 0;
        if ($len < 1 || $len > self::DECODED_LEN_MAX) {
            throw new UndecodableException("it claims a length of $len bytes");
        }
        $body = substr($value, 4);
        $data = $format === self::ZLIB ? self::inflate($body, $len) : FastLz::expand($body, $len);
        if (strlen($data) !== $len) {
            throw new UndecodableException('its compressed data is corrupt');
        }
        return $data;
    }

    private static function inflate(string $body, int $lenMax): string
    {
        if (!function_exists('gzuncompress')) {
            // The session is intact, so its user must keep the cookie.
            throw new StoreException("the session is compressed: install PHP's extension zlib");
        }
        set_error_handler(static fn (): bool => true, E_WARNING);
        try {
            return (string) gzuncompress($body, $lenMax);
        } finally {
            restore_error_handler();
        }
    }
}
