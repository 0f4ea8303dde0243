<?php

declare(strict_types=1);

// Laravel merges this into config/session.php, so that `config:cache` includes the address.
return ['raftcached' => env('RAFTCACHED_SESSION', '127.0.0.1:11211')];
