<?php

// Pushes a job in a transaction of PDO. The job exists only if that commits.
//
// Follow the opening comment of doc/clients/php/worker.php, and copy this file beside the worker.
// Create a table and a queue in psql:
//
//     CREATE TABLE purchases (id serial PRIMARY KEY, paid boolean DEFAULT false);
//     SELECT queue_create('purchases');
//
// Then run the program:
//
//     php push.php # => pushed purchase 1
//
// In a web server, give PDO a whole DSN, such as pgsql:host=localhost;dbname=shop, with a user and a password.

$db = new PDO('pgsql:');
$db->beginTransaction();
$id = $db->query('INSERT INTO purchases DEFAULT VALUES RETURNING id')->fetchColumn();
$db->prepare("SELECT qlog.queue_push('purchases', ?)")->execute([json_encode(['id' => $id])]);
$db->commit();
echo "pushed purchase $id\n";
