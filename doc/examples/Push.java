// Pushes a job in a transaction of JDBC. The job exists only if that commits.
//
// Follow the opening comment of doc/clients/java/Worker.java, and copy this file beside the worker.
// Create a table and a queue in psql:
//
//     CREATE TABLE purchases (id serial PRIMARY KEY, paid boolean DEFAULT false);
//     SELECT queue_create('purchases');
//
// Then run the program:
//
//     java Push.java # => pushed purchase 1
//
// If your pool has autocommit off, it rolls back a push that you do not commit.

import java.sql.DriverManager;

public class Push {
    public static void main(String[] args) throws Exception {
        try (var db = DriverManager.getConnection(System.getenv("JDBC_URL"));
             var insert = db.prepareStatement("INSERT INTO purchases DEFAULT VALUES RETURNING id");
             var push = db.prepareStatement("SELECT queue_push('purchases', ?)")) {
            db.setAutoCommit(false);
            var row = insert.executeQuery();
            row.next();
            long id = row.getLong(1);
            push.setString(1, "{\"id\": " + id + "}");
            push.execute();
            db.commit();
            System.out.println("pushed purchase " + id);
        }
    }
}
