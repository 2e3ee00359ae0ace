-- The owner of a queue, members of the owner's role and superusers may use it, nobody else.
CREATE ROLE regress_qlog_owner;
CREATE ROLE regress_qlog_team;
CREATE ROLE regress_qlog_member IN ROLE regress_qlog_team;
CREATE ROLE regress_qlog_stranger;
CREATE FUNCTION every_call(queue text, lease bigint) RETURNS SETOF text LANGUAGE sql AS $$
	SELECT outcome(format(statement, queue, lease)) FROM unnest(ARRAY[
		'SELECT queue_push(%L, ''1'')', 'SELECT queue_push_batch(%L, ARRAY[''1''])', 'SELECT queue_pop(%L)', 'SELECT queue_peek(%L)',
		'SELECT queue_transaction(jsonb_build_array(jsonb_build_object(''op'', ''push'', ''queue'', %L, ''payload'', 1)))',
		'SELECT queue_back_off(%2$s, ''{}'')',
		'SELECT queue_fail(%2$s)', 'SELECT queue_nack(%2$s)', 'SELECT queue_release(%2$s)', 'SELECT queue_renew(%2$s)', 'SELECT queue_ack(%2$s)', 'SELECT queue_reject(%2$s)',
		'SELECT queue_drop(%L)']) AS statement $$;
SELECT queue_push('privileges', '1') IS NOT NULL AS pushed;
SELECT lease_id FROM queue_pop('privileges') \gset
SET ROLE regress_qlog_stranger;
SELECT every_call('privileges', :lease_id);
SELECT count(*) FROM qlog_queues;
SELECT count(*) FROM qlog_stat_queues;
SELECT count(*) FROM qlog_leases;
SELECT outcome('SELECT * FROM qlog_stat_log');
SELECT outcome('SELECT * FROM qlog_stat_memory');
SELECT outcome('SELECT * FROM qlog_stat_workers');
SELECT outcome('SELECT * FROM qlog_files');
SELECT outcome('SELECT * FROM qlog_files()');

-- Creating needs CREATE on the database.
SELECT replace(outcome($$SELECT queue_create('privileges 2')$$), current_database(), 'this one') AS outcome;
SELECT left(outcome($$SELECT queue_push('privileges 2', '1')$$), 5) AS sqlstate;
RESET ROLE;
DO $$ BEGIN EXECUTE format('GRANT CREATE ON DATABASE %I TO regress_qlog_owner, regress_qlog_team', current_database()); END $$;
SET ROLE regress_qlog_owner;
SELECT queue_create('owned');
SELECT queue_push('owned too', '1') IS NOT NULL AS pushed;
SELECT queue, owner FROM qlog_queues;
SELECT lease_id FROM queue_pop('owned too') \gset
SELECT queue_ack(:lease_id);
RESET ROLE;
SET ROLE regress_qlog_team;
SELECT queue_create('team');
RESET ROLE;
SET ROLE regress_qlog_member;
SELECT queue_push('team', '1') IS NOT NULL AS pushed;
SELECT queue, owner FROM qlog_queues;
SELECT count(*) FROM queue_pop('team');
SELECT queue, messages FROM qlog_leases;
SELECT queue_drop('team');
RESET ROLE;

-- Ids of leases are for those who may answer or manage, and for monitors.
SELECT queue_grant('privileges', 'regress_qlog_stranger', 'push');
SET ROLE regress_qlog_stranger;
SELECT queue, messages, lease_id IS NULL AS hidden FROM qlog_leases WHERE queue = 'privileges';
RESET ROLE;
SELECT queue_grant('privileges', 'regress_qlog_stranger', 'pop');
SET ROLE regress_qlog_stranger;
SELECT queue, messages, lease_id IS NULL AS hidden FROM qlog_leases WHERE queue = 'privileges';
RESET ROLE;
SELECT queue_revoke('privileges', 'regress_qlog_stranger', 'push, pop');
-- A superuser.
SELECT outcome($$SELECT queue_peek('owned')$$);

-- pg_monitor sees the server.
GRANT pg_monitor TO regress_qlog_stranger;
SET ROLE regress_qlog_stranger;
SELECT count(*) FROM qlog_stat_log;
SELECT count(*) AS kinds FROM qlog_stat_memory;
SELECT count(*) > 0 AS workers FROM qlog_stat_workers;
SELECT count(*) > 0 AS files FROM qlog_files;
RESET ROLE;

-- A trigger of a role that may push fires for a user who may not, when the function is the role's.
SET ROLE regress_qlog_owner;
CREATE SCHEMA regress_qlog;
CREATE TABLE regress_qlog.t (i int);
CREATE FUNCTION regress_qlog.f() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER SET search_path = public, pg_temp AS
$$ BEGIN PERFORM queue_push('owned', to_json(new.i)); RETURN new; END $$;
CREATE TRIGGER t AFTER INSERT ON regress_qlog.t FOR EACH ROW EXECUTE FUNCTION regress_qlog.f();
GRANT USAGE ON SCHEMA regress_qlog TO regress_qlog_stranger;
GRANT INSERT ON regress_qlog.t TO regress_qlog_stranger;
RESET ROLE;
SET ROLE regress_qlog_stranger;
INSERT INTO regress_qlog.t VALUES (42);
RESET ROLE;
SELECT payload FROM queue_peek('owned');

-- A role that owns queues stays; without them it goes.
SET client_min_messages = warning;
DROP SCHEMA regress_qlog CASCADE;
RESET client_min_messages;
DO $$ BEGIN EXECUTE format('REVOKE CREATE ON DATABASE %I FROM regress_qlog_owner, regress_qlog_team', current_database()); END $$;
DROP ROLE regress_qlog_owner;
\echo :LAST_ERROR_SQLSTATE
SELECT queue_drop('owned');
BEGIN;
SELECT queue_drop('owned too');
ROLLBACK;
SELECT outcome('DROP ROLE regress_qlog_owner');
-- What the transaction itself has dropped or created counts.
BEGIN;
SELECT queue_drop('owned too');
SELECT outcome('DROP ROLE regress_qlog_owner');
ROLLBACK;
SELECT queue_drop('owned too');
ALTER ROLE regress_qlog_owner SUPERUSER;
BEGIN;
SET ROLE regress_qlog_owner;
SELECT queue_create('owned new');
RESET ROLE;
SELECT outcome('DROP ROLE regress_qlog_owner');
ROLLBACK;
DROP ROLE regress_qlog_owner, regress_qlog_member, regress_qlog_team, regress_qlog_stranger;
DROP FUNCTION every_call;
SELECT queue_drop('privileges');

-- A role that may only push sees no keys, except those of its transaction's pushes, and cannot probe for one.
CREATE ROLE regress_qlog_pusher;
CREATE ROLE regress_qlog_popper;
SELECT queue_create('keys'), queue_grant('keys', 'regress_qlog_pusher', 'push'), queue_grant('keys', 'regress_qlog_popper', 'pop');
SELECT count(queue_push('keys', '1', key)) FROM unnest('{dead, leased, leased}'::text[]) AS key;
SELECT queue_push('keys', '1', 'delayed', delay => '1 day') IS NOT NULL AS pushed;
SELECT queue_reject(lease_id) FROM queue_pop('keys', partition => 'dead');
SELECT count(*) FROM queue_pop('keys', partition => 'leased', lease => '1 h');
CREATE FUNCTION keys_in(view text) RETURNS text LANGUAGE plpgsql AS $$
DECLARE
	keys text;
BEGIN
	EXECUTE format($q$SELECT string_agg(DISTINCT coalesce(partition, '?'), ',') || ' ' || (SELECT count(*) FROM %1$I WHERE queue = 'keys' AND partition = ANY ('{dead, delayed, leased}'))
		FROM %1$I WHERE queue = 'keys'$q$, view) INTO keys;
	RETURN keys;
END $$;
CREATE VIEW keys_seen WITH (security_invoker) AS SELECT view, keys_in(view) FROM unnest(
	'{qlog_messages, qlog_dead_letters, qlog_delayed_messages, qlog_leases, qlog_stat_partitions, qlog_blocked_partitions}'::text[]) AS view;
GRANT SELECT ON keys_seen TO PUBLIC;
SET ROLE regress_qlog_popper;
TABLE keys_seen;
SET ROLE regress_qlog_pusher;
TABLE keys_seen;
BEGIN;
SELECT queue_push('keys', '1', 'leased') IS NOT NULL AS pushed;
SELECT partition, state FROM qlog_messages WHERE queue = 'keys' AND partition = 'leased';
ROLLBACK;
RESET ROLE;
DROP VIEW keys_seen;
DROP FUNCTION keys_in;
SELECT queue_drop('keys');
DROP ROLE regress_qlog_pusher, regress_qlog_popper;
