<?php

// The only page of a site: it logs a user in or out, and prints the name and the number of clicks.

session_start();
if (isset($_GET['login'])) {
    $_SESSION = ['user' => $_GET['login'], 'clicks' => 0];
}
if (isset($_GET['logout']) || !isset($_SESSION['user'])) {
    session_destroy();
    exit('anonymous');
}
echo $_SESSION['user'], ' ', ++$_SESSION['clicks'];
