<?php

declare(strict_types=1);

namespace Raftcached\Session;

/**
 * The application's own `auto_prepend_file`. PHP runs only one, so ours runs the other.
 *
 * @internal
 */
final class OtherPrepend
{
    private const SETTING = 'auto_prepend_file';

    public static string $file = '';

    /** Sets `$file`, and returns whether PHP has run the file `$ours` in its place. */
    public static function isDisplacedBy(string $ours): bool
    {
        $active = (string) ini_get(self::SETTING);
        self::$file = self::ofUserFiles() ?? (string) get_cfg_var(self::SETTING);
        return !in_array(self::$file, ['', $active], true)
            && stream_resolve_include_path($active) === $ours
            && stream_resolve_include_path(self::$file) !== $ours;
    }

    /** As in PHP, the nearest `.user.ini` between the script and the document root counts. */
    private static function ofUserFiles(): ?string
    {
        $name = (string) ini_get('user_ini.filename');
        if ($name === '' || strpos(PHP_SAPI, 'cgi') === false) {
            return null;
        }
        $root = rtrim($_SERVER['DOCUMENT_ROOT'] ?? '', '/');
        $directory = $_SERVER['SCRIPT_FILENAME'] ?? '';
        do {
            $directory = dirname($directory);
            // `open_basedir` may exclude a directory.
            $settings = @is_file("$directory/$name") ? @parse_ini_file("$directory/$name") : [];
            if (isset($settings[self::SETTING])) {
                return (string) $settings[self::SETTING];
            }
        } while ($directory !== '/' && $root !== '' && strpos($directory, "$root/") === 0);
        return null;
    }
}
