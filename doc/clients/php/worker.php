<?php

// A qlog worker on PHP 8, with pdo_pgsql and pcntl. See doc/howto/other-languages.md#php.
//
// On Debian, run this at the top of qlog's source tree. The PG* variables must name your database.
//
//     sudo apt install -y php-cli php-pgsql
//     mkdir -p ~/shop-php && cp doc/clients/php/worker.php ~/shop-php && cd ~/shop-php
//
// Replace handle(), and start the worker with your queue:
//
//     QUEUE=purchases php worker.php
//
// Run more processes for more jobs at once. Each needs one connection. PgBouncer in transaction
// mode works, if your producers also connect with PDO::PGSQL_ATTR_DISABLE_PREPARES.
//
// PHP has no thread that could renew a lease. So the pop is a part of the job's transaction,
// during which a lease cannot expire. This has consequences:
//
// - A handler cannot choose its isolation level. Set default_transaction_isolation for the role.
// - A job whose message is deleted runs to its end. Then its ack fails, and it is rolled back.
// - The worker cannot react to a signal during a statement or a library's blocking call. The server
//   ends a statement after JOB_TIMEOUT, and the session of a hung job 30 s later. The process stays.
// - The role needs SELECT on qlog_dead_letters, to see that a job has killed its last worker.
//
// In handle(), a signal ends sleep() early, and rollBack() throws an exception that fails the job.
// If handle commits or rolls back, the job fails, but its later statements can commit without the
// ack. To prevent that, set qlog.require_ack for the worker's role. RESET ALL fails the job too.

declare(strict_types=1);

define('QUEUE', getenv('QUEUE') ?: 'payments');
define('JOB_TIMEOUT', (int) (getenv('JOB_TIMEOUT') ?: 300));
define('STOP_TIMEOUT', (int) (getenv('STOP_TIMEOUT') ?: 20));
// A lost worker may not be the job's fault. queue_fail takes this SQLSTATE for a conflict.
const INTERRUPTED = '40003';
const STOPPED = 'stopped'; // This takes the place of an SQLSTATE.
const WAS_LOST = "SELECT 1 FROM qlog_messages
    WHERE queue = ? AND consumer_group = '' AND message_id = ?
    AND last_error IN ('its session or statement was ended', 'lost in a crash')";

// Does the work, which commits together with the ack. It must not commit or roll back.
function handle(PDO $db, object $job): void
{
    $insert = 'INSERT INTO payment SELECT * FROM json_populate_record(NULL::payment, ?)';
    query($db, $insert, $job->payload);
}

function run(PDO $db, object $job): void
{
    global $running, $stopping;

    // A job that kills its worker would come back at once. This lets the other jobs go first.
    if (query($db, WAS_LOST, QUEUE, $job->id)) {
        throw failure(INTERRUPTED, 'its last worker was lost');
    }
    try {
        // PHP can drop an asynchronous signal during a call that throws. So only jobs get those.
        pcntl_async_signals(true);
        pcntl_signal_dispatch();
        $running = true;
        pcntl_alarm($stopping ? STOP_TIMEOUT : JOB_TIMEOUT);
        handle($db, $job);
    } finally {
        $running = false;
        pcntl_alarm(0);
        pcntl_async_signals(false);
    }
    if (query($db, "SELECT current_setting('worker.job') AS job")->job !== 'on') {
        throw new LogicException('the handler ended its transaction, or reset all settings');
    }
    $db->exec('SET CONSTRAINTS ALL IMMEDIATE'); // A failed COMMIT would keep no reason.
    query($db, "SELECT $job->schema.queue_ack(?, strict => true)", $job->lease);
}

function fail(PDO $db, object $job, Throwable $failure): void
{
    $cause = cause($failure);
    $code = $cause instanceof PDOException ? (string) ($cause->errorInfo[0] ?? '') : '';
    $sqlstate = preg_match('/\A[0-9A-Z]{5}\z/', $code) ? $code : null;
    // queue_fail goes by the server's text too. It accepts only valid UTF-8.
    $text = implode(': ', array_unique([$failure->getMessage(), $cause->getMessage()]));
    $reason = json_decode(json_encode($text, JSON_INVALID_UTF8_SUBSTITUTE));
    error_log("job $job->id " . ($code === STOPPED ? 'is given back' : 'failed') . ": $reason");
    $db->exec('ROLLBACK TO qlog_worker');
    if ($code === STOPPED) {
        query($db, 'SELECT queue_release(?)', $job->lease);
    } else {
        query($db, 'SELECT queue_fail(?, NULL, ?, ?)', $job->lease, $sqlstate, $reason);
    }
}

// A handler may wrap the exception that decides what becomes of its job.
function cause(Throwable $error): Throwable
{
    return $error instanceof PDOException || !$error->getPrevious() ? $error : cause($error->getPrevious());
}

function step(PDO $db): void
{
    $db->beginTransaction();
    $db->exec('SET LOCAL qlog.job_transaction = on'); // Its rows need the ack to commit.
    // The ack names the schema of qlog, in case the handler changes the search path.
    $pop = "SELECT lease_id AS lease, message_id AS id, payload, extnamespace::regnamespace AS schema
        FROM queue_pop(?), pg_extension WHERE extname = 'qlog'";
    $job = query($db, $pop, QUEUE);
    if (!$job) {
        $db->commit();
        query($db, "CALL queue_wait(?, '2 s')", QUEUE);
        return;
    }
    // No alarm can interrupt a statement, or a handler that hangs in a library. The server can.
    $db->exec(sprintf("SET LOCAL statement_timeout = '%d s'", JOB_TIMEOUT));
    $db->exec(sprintf("SET LOCAL idle_in_transaction_session_timeout = '%d s'", JOB_TIMEOUT + 30));
    $db->exec('SAVEPOINT qlog_worker'); // A failure must not roll the pop back.
    $db->exec('SET LOCAL worker.job = on'); // A COMMIT or a rollback of the job clears this.
    try {
        run($db, $job);
    } catch (Throwable $failure) {
        fail($db, $job, $failure);
    }
    $db->commit();
}

function connect(): PDO
{
    // With these settings, a connection fails if its host falls silent.
    $dsn = 'pgsql:keepalives_idle=5 keepalives_interval=2 keepalives_count=3 tcp_user_timeout=15000';
    // PgBouncer loses prepared statements.
    return new class ($dsn, options: [PDO::PGSQL_ATTR_DISABLE_PREPARES => true]) extends PDO {
        // After a rollback, each further statement of the handler would commit by itself.
        public function rollBack(): bool
        {
            $this->exec('ROLLBACK TO qlog_worker'); // The job fails even if the handler goes on.
            throw new LogicException('the handler rolled back');
        }
    };
}

// Returns the first row.
function query(PDO $db, string $sql, string|int|null ...$values): object|false
{
    $statement = $db->prepare($sql);
    $statement->execute($values);
    return $statement->fetchObject();
}

function failure(string $sqlstate, string $reason): PDOException
{
    $failure = new PDOException($reason);
    $failure->errorInfo = [$sqlstate];
    return $failure;
}

$running = $stopping = false;
foreach ([SIGTERM, SIGINT] as $signal) {
    pcntl_signal($signal, function () use (&$stopping): void {
        $stopping = true;
        pcntl_alarm(min(pcntl_alarm(0), STOP_TIMEOUT)); // Without a job, this sets no alarm.
    });
}
pcntl_signal(SIGALRM, function () use (&$running, &$stopping): void {
    if ($running) {
        throw $stopping
            ? failure(STOPPED, 'the worker was stopped')
            : failure('57014', 'the job timed out');
    }
});

while (!$stopping) {
    try {
        step($db ??= connect());
    } catch (PDOException $error) {
        // Waiting does not cure a bad argument, or a missing queue or privilege.
        if (preg_match('/^(22|42)/', $error->errorInfo[0] ?? '')) {
            throw $error;
        }
        error_log('trying again: ' . $error->getMessage());
        unset($db, $error); // This closes the connection, which gives its job back.
        sleep(1);
    }
    pcntl_signal_dispatch();
}
