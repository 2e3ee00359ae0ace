// A complete qlog worker on JDBC. Replace QUEUES and handle(). See doc/howto/other-clients.md.

import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Savepoint;
import java.util.ArrayList;
import java.util.List;
import java.util.UUID;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;

public class Worker {
    static final String[] QUEUES = {"urgent", "payments"};
    static final int CONCURRENCY = Integer.parseInt(System.getenv().getOrDefault("CONCURRENCY", "1"));
    /** With several handlers, a batch would wait for one while others are idle. */
    static final int BATCH = CONCURRENCY == 1 ? 10 : 1;

    /** A lost lease, or a conflict between transactions. */
    static final String NOT_ITS_FAULT = "QL001|40001|40P01";
    static final String ABORTED = "25P02";
    static final String NOT_IN_SAVEPOINT = "25001";
    static final String TOO_MANY_WAITERS = "53400";
    /** A bad argument, a missing queue or privilege, or a fixed limit. */
    static final String PERMANENT = "(22|42|54)...";

    static final String ACK = "SELECT qlog.queue_ack(?, ARRAY[?], strict => true)";
    /** A queue without a retry_delay gets 1, 2, 4 seconds and so on. */
    static final String NACK = """
        SELECT qlog.queue_nack(?, ARRAY[?], reason => ?, retry_after => (
            SELECT least(interval '1 s' * 2 ^ least(? - 1, 20), coalesce(options->>'retry_delay_max', '1 h')::interval)
            FROM qlog.qlog_queues WHERE queue = ? AND options->'retry_delay' IS NULL))""";

    record Message(long lease, UUID id, String payload, String queue, int attempt, double leaseSeconds) {}

    private final CountDownLatch stop = new CountDownLatch(1);
    private volatile String schema;
    /** The handler needs what a savepoint forbids, such as pg_export_snapshot(). */
    private volatile boolean noSavepoint;

    /** Does the work for one message. It commits together with the ack, so it must not end the transaction, or leave threads running. */
    void handle(Connection db, Message message) throws Exception {
        execute(db, "INSERT INTO payment SELECT * FROM json_populate_record(NULL::payment, ?::json)", message.payload());
    }

    /** Works until it is stopped. A permanent error stops all handlers, and is then thrown. */
    void run(String url) throws Exception {
        ExecutorService threads = Executors.newFixedThreadPool(CONCURRENCY);
        List<Future<?>> loops = new ArrayList<>();
        for (int i = 0; i < CONCURRENCY; i++) {
            loops.add(threads.submit(() -> {
                try {
                    serve(url);
                    return null;
                } finally {
                    stop.countDown();
                }
            }));
        }
        threads.shutdown();
        threads.awaitTermination(Long.MAX_VALUE, TimeUnit.DAYS);
        for (Future<?> loop : loops) loop.get();
    }

    /** Handles one message at a time. Reconnects after errors, unless they are permanent. */
    void serve(String url) throws SQLException, InterruptedException {
        int failures = 0;
        while (!stopping()) {
            try (Connection db = DriverManager.getConnection(url)) {
                schema = value(db, "SELECT coalesce(min(extnamespace::regnamespace::text), current_schema) FROM pg_extension WHERE extname = 'qlog'");
                while (!stopping()) {
                    step(db, url);
                    failures = 0;
                }
            } catch (SQLException error) {
                if (is(error, PERMANENT)) throw error;
                System.err.println("trying again: " + error);
                failures = Math.min(failures + 1, 6);
                stop.await((long) ((50 << failures) * (1 + Math.random())), TimeUnit.MILLISECONDS);
            }
        }
    }

    boolean stopping() {
        return stop.getCount() == 0;
    }

    /** Puts the extension's schema in the place of "qlog.". */
    String qualify(String sql) {
        return sql.replace("qlog.", schema + ".");
    }

    void step(Connection db, String url) throws SQLException, InterruptedException {
        List<Message> batch = pop(db);
        if (batch.isEmpty()) {
            awaitMessage(db);
            return;
        }
        CountDownLatch done = new CountDownLatch(1);
        new Thread(() -> renew(url, batch.get(0), done)).start();
        try {
            for (Message message : batch) {
                if (stopping()) {
                    execute(db, qualify("SELECT qlog.queue_release(?)"), message.lease());
                    break;
                }
                process(db, message);
            }
        } finally {
            done.countDown();
        }
    }

    List<Message> pop(Connection db) throws SQLException {
        List<Message> batch = new ArrayList<>();
        String sql = "SELECT lease_id, message_id, payload, queue, attempt, extract(epoch FROM leased_until - clock_timestamp()) FROM qlog.queue_pop(?, ?)";
        try (PreparedStatement pop = prepare(db, qualify(sql), QUEUES, BATCH)) {
            ResultSet rows = pop.executeQuery();
            while (rows.next()) {
                batch.add(new Message(rows.getLong(1), rows.getObject(2, UUID.class), rows.getString(3), rows.getString(4), rows.getInt(5), rows.getDouble(6)));
            }
        }
        return batch;
    }

    /** Extends a lease whenever a third of its time has passed. It connects for that, because the handler's connection is in use. */
    void renew(String url, Message message, CountDownLatch done) {
        double seconds = message.leaseSeconds();
        try {
            while (!done.await(Math.max((long) (seconds * 1000 / 3), 50), TimeUnit.MILLISECONDS)) {
                try (Connection db = DriverManager.getConnection(url)) {
                    String left = value(db, qualify("SELECT extract(epoch FROM qlog.queue_renew(?) - clock_timestamp())"), message.lease());
                    if (left == null) return;
                    seconds = Double.parseDouble(left);
                } catch (SQLException error) {
                    System.err.println("could not renew lease " + message.lease() + ": " + error);
                    seconds = Math.min(seconds, 3);
                }
            }
        } catch (InterruptedException error) {
            Thread.currentThread().interrupt();
        }
    }

    void awaitMessage(Connection db) throws SQLException, InterruptedException {
        try {
            execute(db, qualify("CALL qlog.queue_wait(?, ?)"), QUEUES, "2 s");
        } catch (SQLException error) {
            if (!is(error, TOO_MANY_WAITERS)) throw error;
            stop.await(1, TimeUnit.SECONDS);
        }
    }

    /** Handles one message in a transaction, and gives it back if that fails. */
    void process(Connection db, Message message) throws SQLException {
        boolean trial = !noSavepoint;
        db.setAutoCommit(false);
        try {
            // A trial ack fails if the message is no longer ours. The real one follows the work.
            // Without a savepoint the real one comes first, so that a rollback undoes it.
            Savepoint start = trial ? db.setSavepoint() : null;
            execute(db, qualify(ACK), message.lease(), message.id());
            if (trial) db.rollback(start);
            handle(db, message);
            if (trial) {
                db.releaseSavepoint(start); // fails if the handler has caught an SQL error, or has ended the transaction
                execute(db, qualify(ACK), message.lease(), message.id());
            } else {
                execute(db, "SELECT"); // fails if it has caught an SQL error
            }
            db.commit();
        } catch (Exception | StackOverflowError | AssertionError error) {
            String reason = is(error, ABORTED) ? "the handler caught an SQL error: " + error.getCause() : error.toString();
            System.err.println("message " + message.id() + " failed: " + reason);
            db.rollback();
            boolean refused = trial && is(error, NOT_IN_SAVEPOINT);
            if (refused) noSavepoint = true;
            if (refused || is(error, NOT_ITS_FAULT)) {
                execute(db, qualify("SELECT qlog.queue_release(?, ARRAY[?])"), message.lease(), message.id());
            } else {
                execute(db, qualify(NACK), message.lease(), message.id(), reason.replace("\0", ""), message.attempt(), message.queue());
            }
            db.commit();
        }
        db.setAutoCommit(true);
    }

    static boolean is(Throwable error, String states) {
        return error instanceof SQLException sql && String.valueOf(sql.getSQLState()).matches(states);
    }

    static PreparedStatement prepare(Connection db, String sql, Object... values) throws SQLException {
        PreparedStatement statement = db.prepareStatement(sql);
        for (int i = 0; i < values.length; i++) statement.setObject(i + 1, values[i]);
        return statement;
    }

    static void execute(Connection db, String sql, Object... values) throws SQLException {
        try (PreparedStatement statement = prepare(db, sql, values)) {
            statement.execute();
        }
    }

    static String value(Connection db, String sql, Object... values) throws SQLException {
        try (PreparedStatement statement = prepare(db, sql, values); ResultSet rows = statement.executeQuery()) {
            return rows.next() ? rows.getString(1) : null;
        }
    }

    public static void main(String[] args) throws Exception {
        Worker worker = new Worker();
        Semaphore finished = new Semaphore(0);

        // After SIGTERM or Ctrl-C, the JVM exits as soon as this hook returns.
        Runtime.getRuntime().addShutdownHook(new Thread(() -> {
            worker.stop.countDown();
            System.err.println("stopping");
            finished.acquireUninterruptibly();
        }));
        try {
            worker.run(args[0]);
        } finally {
            finished.release();
        }
    }
}
