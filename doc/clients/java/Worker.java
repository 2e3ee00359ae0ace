// A qlog worker on Java 17, JDBC and HikariCP. See doc/howto/other-languages.md#java.
//
// On Debian, run this at the top of qlog's source tree. The PG* variables must name your database.
// JDBC connects over TCP, so your role needs a password. Choose a better one than "secret".
//
//     sudo apt install -y default-jdk-headless libpostgresql-jdbc-java libhikaricp-java libslf4j-java
//     mkdir -p ~/shop-java && cp doc/clients/java/Worker.java ~/shop-java && cd ~/shop-java
//     psql -c "ALTER ROLE CURRENT_USER PASSWORD 'secret'"
//     jars=/usr/share/java
//     export CLASSPATH=$jars/postgresql.jar:$jars/HikariCP.jar:$jars/slf4j-api.jar:$jars/slf4j-nop.jar
//     export JDBC_URL="jdbc:postgresql://localhost:$PGPORT/$PGDATABASE?user=$PGUSER&password=secret"
//
// Replace handle(), and start the worker with your queue:
//
//     QUEUE=purchases java Worker.java
//
// Run more processes for more jobs at once. Each needs two connections: one for the job, and one
// that renews its lease every second. So keep the queue's lease at 5 s or more.
// PgBouncer in transaction mode works. It needs ignore_startup_parameters = extra_float_digits.
// Before PgBouncer 1.21, add prepareThreshold=0 to the URL of your producers.
//
// Make socketTimeout longer than your longest statement, and than the worker's wait of 2 s.
// If the database's host stops responding, the worker notices that after 15 s, but a job's own
// statement waits until JOB_TIMEOUT. After SIGTERM the JVM exits with 143, so give systemd
// SuccessExitStatus=143.
//
// If handle commits or rolls back, the job fails, but its later statements can commit without the
// ack. To prevent that, set qlog.require_ack for the worker's role. RESET ALL fails the job too.

import com.zaxxer.hikari.HikariDataSource;
import java.sql.*;
import java.time.Instant;
import java.util.*;
import java.util.concurrent.*;
import org.postgresql.PGConnection;
import org.postgresql.jdbc.AutoSave;

public class Worker {
    static final Map<String, String> ENV = System.getenv();
    static final String QUEUE = ENV.getOrDefault("QUEUE", "payments");
    static final int JOB_TIMEOUT = Integer.parseInt(ENV.getOrDefault("JOB_TIMEOUT", "300"));
    static final int STOP_TIMEOUT = Integer.parseInt(ENV.getOrDefault("STOP_TIMEOUT", "20"));
    // A lost connection is not the job's fault. queue_fail takes this SQLSTATE for a conflict.
    static final String INTERRUPTED = "40003";
    static final HikariDataSource POOL = new HikariDataSource();
    static volatile Instant stopBy;

    // The schema is that of qlog, in case the handler changes the search path.
    record Job(long lease, String id, String payload, String schema) {}

    @SuppressWarnings("serial")
    static class Stopped extends Exception {}

    // Does the work, which commits together with the ack. It must not commit or roll back.
    static void handle(Connection db, Job job) throws Exception {
        query(db, "INSERT INTO payment SELECT * FROM json_populate_record(NULL::payment, ?::json)",
            job.payload());
    }

    static Void transact(Connection db, Job job) throws Exception {
        db.setAutoCommit(false);
        PGConnection driver = db.unwrap(PGConnection.class);
        AutoSave autosave = driver.getAutosave();
        driver.setAutosave(AutoSave.NEVER); // The next statement is refused after a savepoint.
        query(db, "SET LOCAL qlog.job_transaction = on"); // Its rows need the ack to commit.
        query(db, "SET LOCAL worker.job = on"); // Any ROLLBACK clears this, even with AND CHAIN.
        driver.setAutosave(autosave);
        handle(db, job);
        if (!query(db, "SHOW worker.job").contains("on")) {
            throw new SQLException("the handler rolled back, or reset all settings");
        }
        query(db, "SELECT " + job.schema() + ".queue_ack(?, strict => true)", job.lease());
        db.commit();
        return null;
    }

    // Runs the job in another thread, so that this one can renew its lease, or give it up.
    static void run(Connection db, Job job) throws Exception {
        Instant deadline = Instant.now().plusSeconds(JOB_TIMEOUT);
        FutureTask<Void> work = new FutureTask<>(() -> transact(db, job));
        Thread thread = new Thread(work);
        thread.setDaemon(true);
        thread.start();
        try {
            for (thread.join(1000); thread.isAlive(); thread.join(1000)) {
                if (isPast(deadline)) throw new SQLException("the job timed out", "57014");
                if (isPast(stopBy)) throw new Stopped();
                var gone = insist("SELECT 1 WHERE queue_renew(?) IS NULL", job.lease());
                if (!gone.isEmpty()) throw new SQLException("the lease is gone", "QL001");
            }
            work.get();
        } finally {
            // A handler may ignore the interrupt, so it also loses its statement and connection.
            if (work.cancel(true)) {
                db.unwrap(PGConnection.class).cancelQuery();
                db.abort(Runnable::run);
            }
        }
    }

    static void step() throws Exception {
        var row = insist("SELECT lease_id, message_id, payload, extnamespace::regnamespace::text"
            + " FROM queue_pop(?), pg_extension WHERE extname = 'qlog'", QUEUE);
        if (row.isEmpty()) {
            insist("CALL queue_wait(?, '2 s')", QUEUE);
            return;
        }
        Job job = new Job(Long.parseLong(row.get(0)), row.get(1), row.get(2), row.get(3));
        try (Connection db = POOL.getConnection()) { // Closing it rolls a failed job back.
            run(db, job);
        } catch (Stopped stopped) {
            System.err.println("job " + job.id() + " is given back: the worker was stopped");
            insist("SELECT queue_release(?)", job.lease());
        } catch (SQLException | ExecutionException failure) {
            String state = sqlstate(failure).replaceAll("08...|57P0.", INTERRUPTED);
            String reason = describe(failure).replace("\0", "");
            System.err.println("job " + job.id() + " failed: " + reason);
            insist("SELECT queue_fail(?, NULL, ?, ?)", job.lease(), state, reason);
        }
    }

    // Repeats a statement until it succeeds, as after a restart of the server, or until SIGTERM.
    static List<String> insist(String sql, Object... values) throws Exception {
        do {
            try (Connection db = POOL.getConnection()) {
                db.setAutoCommit(true); // A pool with autocommit off would roll each pop back.
                db.setNetworkTimeout(Runnable::run, 15_000); // The host may have fallen silent.
                return query(db, sql, values);
            } catch (SQLException error) {
                // Waiting does not cure a bad argument, or a missing queue or privilege.
                if (sqlstate(error).matches("(22|42)...")) throw error;
                System.err.println("trying again: " + error);
                Thread.sleep(1000);
            }
        } while (stopBy == null);
        return List.of();
    }

    // Returns the first row, or an empty list.
    static List<String> query(Connection db, String sql, Object... values) throws SQLException {
        try (PreparedStatement statement = db.prepareStatement(sql)) {
            for (int i = 0; i < values.length; i++) statement.setObject(i + 1, values[i]);
            List<String> row = new ArrayList<>();
            ResultSet rows = statement.execute() ? statement.getResultSet() : null;
            int columns = rows != null && rows.next() ? rows.getMetaData().getColumnCount() : 0;
            for (int i = 1; i <= columns; i++) row.add(rows.getString(i));
            return row;
        }
    }

    // Frameworks wrap the driver's exception, and other drivers have codes that are no SQLSTATE.
    static String sqlstate(Throwable error) {
        String state = error instanceof SQLException e ? e.getSQLState() : null;
        if (state != null && state.matches("[0-9A-Z]{5}")) return state;
        return error.getCause() == null ? "" : sqlstate(error.getCause());
    }

    // A wrapper may hide the server's text, by which queue_fail goes too.
    static String describe(Throwable error) {
        String text = String.valueOf(error.getMessage());
        for (Throwable cause = error.getCause(); cause != null; cause = cause.getCause()) {
            if (!text.contains(String.valueOf(cause.getMessage()))) text += ": " + cause;
        }
        return text;
    }

    static boolean isPast(Instant time) {
        return time != null && Instant.now().isAfter(time);
    }

    public static void main(String[] args) throws Exception {
        POOL.setJdbcUrl(Objects.requireNonNull(ENV.get("JDBC_URL"), "JDBC_URL is not set"));
        POOL.setMaximumPoolSize(2); // One connection is for the job, and one for its lease.
        POOL.setConnectionTimeout(5000); // SIGTERM may have to wait for this.
        POOL.addDataSourceProperty("prepareThreshold", "0"); // PgBouncer loses named statements.

        // After SIGTERM, the JVM exits as soon as this hook returns.
        Semaphore finished = new Semaphore(0);
        Runtime.getRuntime().addShutdownHook(new Thread(() -> {
            stopBy = Instant.now().plusSeconds(STOP_TIMEOUT);
            finished.acquireUninterruptibly();
        }));
        try {
            while (stopBy == null) step();
        } finally {
            finished.release();
        }
    }
}
