<?php
// Counts a click for each session on standard input, with a new connection for each.

require 'Predis/autoload.php';

while ($session = trim(fgets(STDIN))) {
    try {
        // SETTINGS
        $clicks = (int) $client->get($session) + 1;
        $client->set($session, $clicks);
        echo "$session $clicks\n";
    } catch (Predis\PredisException $error) {
        error_log($error->getMessage());
        echo "$session error\n";
    }
}
