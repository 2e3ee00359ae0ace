# A push waits for an open transaction that has pushed its dedup id, as an INSERT does in a unique index.

setup
{
	DO $$ BEGIN IF NOT EXISTS (SELECT FROM pg_extension WHERE extname = 'qlog') THEN CREATE EXTENSION qlog; END IF; END $$;
	SELECT queue_create('raced');
	CREATE TABLE sales (who text, job uuid);
}

teardown { SELECT queue_drop('raced'); DROP TABLE sales; }

session a
setup			{ BEGIN; SET LOCAL deadlock_timeout = '1 h'; }
step a_x		{ INSERT INTO sales VALUES ('a', queue_push('raced', '"a"', dedup_id => 'x')); }
step a_y		{ INSERT INTO sales VALUES ('a', queue_push('raced', '"a"', dedup_id => 'y')); }
step a_save		{ SAVEPOINT s; }
step a_undo		{ ROLLBACK TO s; }
step a_release	{ RELEASE s; }
step a_cancel	{ SELECT queue_cancel('raced', job) FROM sales WHERE who = 'a'; }
step a_commit	{ COMMIT; }
step a_rollback	{ ROLLBACK; }

session b
setup			{ SET deadlock_timeout = '10 ms'; }
step b_begin	{ BEGIN ISOLATION LEVEL REPEATABLE READ; }
step b_impatient { SET LOCAL lock_timeout = '10 ms'; }
step b_x		{ INSERT INTO sales VALUES ('b', queue_push('raced', '"b"', dedup_id => 'x')); }
step b_y		{ INSERT INTO sales VALUES ('b', queue_push('raced', '"b"', dedup_id => 'y')); }
step b_strict	{ SELECT FROM queue_push('raced', '"b"', dedup_id => 'x', on_duplicate => 'error'); }
step b_replace	{ INSERT INTO sales VALUES ('b', queue_push('raced', '"b"', dedup_id => 'x', on_duplicate => 'replace')); }
step b_commit	{ COMMIT; }

session c
step jobs		{ SELECT who, payload FROM sales FULL JOIN (SELECT * FROM qlog_messages WHERE queue = 'raced') m ON job = message_id ORDER BY 1, dedup_id; }
step c_cancel	{ SELECT count(pg_cancel_backend(pid)) FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'; }

# The loser gets the id of the winner, whatever its snapshot. Another dedup id does not wait.
permutation a_x b_begin b_y b_x a_commit b_commit jobs
permutation a_x b_strict a_commit jobs

# If the first push comes to nothing, the second is stored.
permutation a_x b_x a_rollback jobs
permutation a_x a_cancel b_x a_commit jobs
permutation a_save a_x b_x a_undo jobs a_commit
permutation a_save a_x a_release b_x a_commit jobs

# A push that replaces waits at its COMMIT.
permutation a_x b_begin b_replace b_commit a_commit jobs

# The wait ends by lock_timeout, by a cancel, and in a deadlock.
permutation a_x b_begin b_impatient b_x(*) b_commit a_commit jobs
permutation a_x b_x(c_cancel) c_cancel b_begin b_commit a_commit jobs
permutation a_x b_begin b_y a_y(b_x) b_x(*) b_commit a_commit jobs
