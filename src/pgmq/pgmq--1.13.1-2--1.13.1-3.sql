-- This file belongs to qlog, not to the pgmq project.
--
-- The tables that stand for the messages in dumps behave as other tables do, for tools that work on every table.
\echo Use "ALTER EXTENSION pgmq UPDATE" to load this file. \quit

SET LOCAL search_path = pg_catalog, pg_temp;

-- Masking scripts truncate with session_replication_role = replica.
ALTER TABLE pgmq.qlog_dumped_messages ENABLE ALWAYS TRIGGER empty;

-- Without a replica identity, a publication of all tables would make a DELETE fail.
ALTER TABLE pgmq._dumped_messages REPLICA IDENTITY FULL;

-- Cleaners delete from every table, and this one has no row. A GRANT would make an administrator's changes initial privileges.
DO $$
BEGIN
    IF EXISTS (SELECT FROM pg_class AS c JOIN pg_init_privs AS i ON (i.classoid, i.objoid, i.objsubid) = (c.tableoid, c.oid, 0)
               WHERE c.oid = 'pgmq.qlog_dumped_messages'::regclass::oid AND c.relacl = i.initprivs) THEN
        GRANT DELETE ON pgmq.qlog_dumped_messages TO PUBLIC;
    END IF;
END $$;

-- qlog has routines of these names, so its update would take ours for a user's.
ALTER FUNCTION pgmq.qlog_restore_messages() RENAME TO _collect_dumped_rows;
ALTER FUNCTION pgmq.qlog_truncate_messages() RENAME TO _empty_queues;
