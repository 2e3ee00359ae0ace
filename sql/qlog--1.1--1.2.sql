-- qlog 1.1 to 1.2.
\echo Use "ALTER EXTENSION qlog UPDATE" to load this file. \quit

-- CREATE OR REPLACE VIEW clears options that an administrator has set, such as security_invoker. The end of this script sets them again.
SELECT pg_catalog.set_config('qlog_update.view_options', coalesce(pg_catalog.string_agg(
           pg_catalog.format('ALTER VIEW %s SET (%s)', c.oid::regclass, pg_catalog.array_to_string(c.reloptions, ', ')), '; '), ''), true)
FROM pg_catalog.pg_extension AS e
JOIN pg_catalog.pg_depend AS d ON (d.refclassid, d.refobjid, d.deptype) = (e.tableoid, e.oid, 'e')
JOIN pg_catalog.pg_class AS c ON (c.tableoid, c.oid) = (d.classid, d.objid)
WHERE e.extname = 'qlog' AND c.relkind = 'v' AND c.reloptions IS NOT NULL;

ALTER FOREIGN TABLE qlog_messages ADD last_error text;
COMMENT ON FOREIGN TABLE qlog_messages IS
'Has a row for each unfinished message and consumer group.
DELETE, an UPDATE of visible_at, and FOR UPDATE lock a message as they do a row.
A role sees the queues on which it has a privilege, and pg_monitor sees all.
Payloads, headers, dedup ids and errors are NULL without the privilege pop or
  pg_read_all_data.';

COMMENT ON FUNCTION qlog_messages_handler() IS
'Internal: implements the foreign table qlog_messages.
Only PostgreSQL calls it.
Errors: 42501, 0A000 (FOR SHARE, a system column, or an update of another column),
  42P16, 42804, 22004, 27000, 40001, XX001, 25006.';

COMMENT ON FUNCTION queue_delete(text, uuid[]) IS
'Removes messages in any state for all consumer groups, and returns the ids of those that
  are unfinished.
It locks them until the transaction ends, and takes effect at COMMIT.
Errors: 42704, 42501 (no privilege; dead letters need manage), 22004, 40001 (changed
  since the snapshot of the transaction), 40P01 (deadlock), 55P03 (lock_timeout), XX001,
  53200, 25006.';

COMMENT ON FUNCTION queue_reschedule(text, uuid[], timestamptz) IS
'Makes messages in any state wait until a time, and returns the ids of those that are
  unfinished.
A leased message leaves its lease, and a dead letter is redriven.
It takes effect at COMMIT, like queue_delete.
Errors: 42704, 42501 (no privilege; dead letters need manage), 22004, 22023 (infinite
  time), 40001 (changed since the snapshot of the transaction), 40P01 (deadlock), 55P03
  (lock_timeout), 54000 (a group is too far behind the others), XX001, 53100, 53200,
  25006.';


---- Who consumes

-- The released functions keep their columns, and the new ones check EXECUTE on them. Default privileges must not take the new ones
-- from the readers of the views.
CREATE FUNCTION qlog_leases_1_2(OUT lease_id bigint, OUT queue text, OUT consumer_group text, OUT partition text, OUT messages bigint,
                                OUT pid int, OUT leased_at timestamptz, OUT leased_until timestamptz, OUT in_transaction boolean,
                                OUT role regrole, OUT holder_application text, OUT holder_addr inet, OUT holder_pid int,
                                OUT renewals int) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_leases' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 100;
COMMENT ON FUNCTION qlog_leases_1_2() IS 'Rows of the view qlog_leases.';
CREATE OR REPLACE VIEW qlog_leases AS SELECT * FROM qlog_leases_1_2();

CREATE FUNCTION qlog_stat_consumer_groups_1_2(OUT queue text, OUT consumer_group text, OUT lag bigint, OUT leased bigint,
                                              OUT oldest_unacked_age interval, OUT acked bigint, OUT redelivered bigint,
                                              OUT last_pop timestamptz, OUT full_partitions bigint, OUT ready bigint, OUT blocked bigint,
                                              OUT last_poll timestamptz, OUT waiters bigint, OUT failures bigint,
                                              OUT watched_since timestamptz) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_stat_consumer_groups' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 100;
COMMENT ON FUNCTION qlog_stat_consumer_groups_1_2() IS 'Rows of the view qlog_stat_consumer_groups.';
CREATE OR REPLACE VIEW qlog_stat_consumer_groups AS SELECT * FROM qlog_stat_consumer_groups_1_2();
GRANT EXECUTE ON FUNCTION qlog_leases_1_2(), qlog_stat_consumer_groups_1_2() TO PUBLIC;


---- Health

CREATE FUNCTION qlog_health(idle interval DEFAULT NULL, behind interval DEFAULT NULL, OUT severity text, OUT finding text, OUT queue text,
                            OUT consumer_group text, OUT detail text, OUT hint text) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_health' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 20;
COMMENT ON FUNCTION qlog_health(interval, interval) IS 'Rows of the view qlog_health.';
GRANT EXECUTE ON FUNCTION qlog_health(interval, interval) TO PUBLIC;
CREATE VIEW qlog_health AS SELECT * FROM qlog_health();
COMMENT ON VIEW qlog_health IS
'Lists what needs attention now, the worst first, and answers even while qlog is out of
  service.
A role sees the queues on which it has a privilege, and pg_monitor sees all rows.';
GRANT SELECT ON qlog_health TO PUBLIC;

-- The findings about consumers become metrics, which are 0 for a group without them.
-- pg_get_viewdef leaves the variadic jsonb_build_object unqualified, and another role could then add a closer match.
DO $metrics$
BEGIN
    EXECUTE pg_catalog.format('CREATE OR REPLACE VIEW qlog_metrics AS %s UNION ALL %s',
                              pg_catalog.rtrim(pg_catalog.regexp_replace(pg_catalog.pg_get_viewdef('qlog_metrics'::pg_catalog.regclass::oid),
                                  '(?<![.])jsonb_build_object[(]', 'pg_catalog.jsonb_build_object(', 'g'), ';'), $branch$
        SELECT 'qlog_group_' || finding,
               pg_catalog.jsonb_build_object('database', current_database(), 'queue', queue, 'consumer_group', consumer_group),
               max(found)::double precision, 'group'
        FROM (SELECT queue, consumer_group, finding, 0 AS found
              FROM qlog_stat_consumer_groups(), (VALUES ('no_consumer'), ('only_failures'), ('lease_held_long')) AS f (finding)
              UNION ALL
              SELECT queue, consumer_group, finding, 1 FROM qlog_health() WHERE finding IN ('no_consumer', 'only_failures', 'lease_held_long')) AS h
        WHERE (SELECT state IN ('ready', 'standby') FROM server)
        GROUP BY finding, queue, consumer_group$branch$);
END $metrics$;


---- Pages

ALTER FOREIGN TABLE qlog_messages ADD COLUMN place bytea;

-- A scan needs EXECUTE on the function with the view's name, so these tables show nobody more than the functions do.
CREATE FOREIGN TABLE qlog_dead_letter_rows (
    queue text, consumer_group text, partition text, "position" bigint, message_id uuid, attempts int, reason text, died_at timestamptz,
    payload json, payload_bytes bytea, headers json)
SERVER qlog_messages OPTIONS (view 'qlog_dead_letters');
COMMENT ON FOREIGN TABLE qlog_dead_letter_rows IS
'Internal: has the rows of the view qlog_dead_letters.
Only that view reads it.';
CREATE OR REPLACE VIEW qlog_dead_letters AS SELECT * FROM qlog_dead_letter_rows;

CREATE FOREIGN TABLE qlog_delayed_message_rows (
    queue text, partition text, message_id uuid, pushed_at timestamptz, deliver_at timestamptz, expires_at timestamptz, dedup_id text,
    payload json, payload_bytes bytea, headers json)
SERVER qlog_messages OPTIONS (view 'qlog_delayed_messages');
COMMENT ON FOREIGN TABLE qlog_delayed_message_rows IS
'Internal: has the rows of the view qlog_delayed_messages.
Only that view reads it.';
CREATE OR REPLACE VIEW qlog_delayed_messages AS SELECT * FROM qlog_delayed_message_rows;

-- With security_invoker, the reader of a view needs the privilege on its table.
GRANT SELECT ON qlog_dead_letter_rows, qlog_delayed_message_rows TO PUBLIC;


---- Plainer COMMENTs

COMMENT ON FUNCTION queue_ack(bigint, uuid[], boolean) IS
'Acknowledges the messages of a lease at COMMIT, together with the transaction''s table
  changes.
Returns their number, or 0 if the lease is gone.
Errors: QL001 (a strict ack missed a message), 55006, 22004, 25006, and at COMMIT
  40001 (the lease was lost), QL002 (a repeated ack with other work).';

COMMENT ON FUNCTION queue_cancel_delayed(text, text) IS
'Cancels the delayed messages of a queue or of one partition, and returns their number.
It acts at once and durably, even if the transaction rolls back.
Errors: 42704, 42501 (no privilege manage), 22004, 42602, 42622, 53100, 53200, 25006.';

COMMENT ON FUNCTION queue_purge(text, text) IS
'Removes the ready and retrying messages of a queue or of one partition at COMMIT, for
  all consumer groups.
Leased, delayed and uncommitted messages stay, and so do dead letters.
Returns the number to be removed, counted in the group that had the most.
Errors: 42704, 42501 (no privilege manage), 22004, 42602, 42622, 25006.';

COMMENT ON FUNCTION qlog_verify(text, boolean) IS
'Checks the log files of one queue or of the whole database, and changes nothing.
Returns one row for each fault, so no rows means that all is well.
Errors: 42704, 42501 (not a member of pg_monitor), 58030, 57P03, XX001 (out of service).';


---- This comes after the last CREATE OR REPLACE VIEW.

DO $$ BEGIN EXECUTE pg_catalog.current_setting('qlog_update.view_options'); END $$;
