// A complete qlog worker on JDBC. Replace QUEUES and handle(). See doc/howto/other-clients.md.

import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.List;
import java.util.UUID;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;

public class Worker {
    static final String[] QUEUES = {"urgent", "payments"};

    /** A lost lease, or a conflict between transactions. */
    static final String NOT_ITS_FAULT = "QL001|40001|40P01";
    static final String TOO_MANY_WAITERS = "53400";
    /** A bad argument, a missing queue or privilege, or a fixed limit. */
    static final String PERMANENT = "(22|42|54)...";

    record Message(long lease, UUID id, String payload) {}

    private final CountDownLatch stop = new CountDownLatch(1);

    /** Does the work for one message. It commits together with the ack. */
    void handle(Connection db, Message message) throws Exception {
        execute(db, "INSERT INTO payment SELECT * FROM json_populate_record(NULL::payment, ?::json)", message.payload());
    }

    /** Works until it is stopped. Reconnects after errors, unless they are permanent. */
    void run(String url) throws SQLException, InterruptedException {
        int failures = 0;
        while (!stopping()) {
            try (Connection db = DriverManager.getConnection(url)) {
                while (!stopping()) {
                    step(db);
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

    void step(Connection db) throws SQLException, InterruptedException {
        List<Message> batch = pop(db);
        if (batch.isEmpty()) awaitMessage(db);
        for (Message message : batch) {
            if (stopping()) {
                execute(db, "SELECT queue_release(?)", message.lease());
                break;
            }
            process(db, message);
        }
    }

    List<Message> pop(Connection db) throws SQLException {
        List<Message> batch = new ArrayList<>();
        try (PreparedStatement pop = db.prepareStatement("SELECT lease_id, message_id, payload FROM queue_pop(?, 10)")) {
            pop.setObject(1, QUEUES);
            ResultSet rows = pop.executeQuery();
            while (rows.next()) batch.add(new Message(rows.getLong(1), rows.getObject(2, UUID.class), rows.getString(3)));
        }
        return batch;
    }

    void awaitMessage(Connection db) throws SQLException, InterruptedException {
        try {
            execute(db, "CALL queue_wait(?, ?)", QUEUES, "2 s");
        } catch (SQLException error) {
            if (!is(error, TOO_MANY_WAITERS)) throw error;
            stop.await(1, TimeUnit.SECONDS);
        }
    }

    /** Handles one message in a transaction, and gives it back if that fails. */
    void process(Connection db, Message message) throws SQLException {
        db.setAutoCommit(false);
        try {
            // The ack takes effect at COMMIT. Calling it first skips a message that is no longer ours.
            execute(db, "SELECT queue_ack(?, ARRAY[?], strict => true)", message.lease(), message.id());
            handle(db, message);
            db.commit();
        } catch (Exception error) {
            System.err.println("message " + message.id() + " failed: " + error);
            db.rollback();
            if (is(error, NOT_ITS_FAULT)) {
                execute(db, "SELECT queue_release(?, ARRAY[?])", message.lease(), message.id());
            } else {
                String reason = error.toString().replace("\0", "");
                execute(db, "SELECT queue_nack(?, ARRAY[?], reason => ?)", message.lease(), message.id(), reason);
            }
            db.commit();
        }
        db.setAutoCommit(true);
    }

    static boolean is(Exception error, String states) {
        return error instanceof SQLException sql && String.valueOf(sql.getSQLState()).matches(states);
    }

    static void execute(Connection db, String sql, Object... values) throws SQLException {
        try (PreparedStatement statement = db.prepareStatement(sql)) {
            for (int i = 0; i < values.length; i++) statement.setObject(i + 1, values[i]);
            statement.execute();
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
