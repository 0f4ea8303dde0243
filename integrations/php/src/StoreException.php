<?php

declare(strict_types=1);

namespace Raftcached\Session;

/** The store could not read, save or delete a session. This never means that there is none. */
final class StoreException extends \RuntimeException
{
}
