# A pop has stopped at a locked message. Later pops go on as soon as the reason is gone, although the lock lasts.

setup
{
	DO $$ BEGIN IF NOT EXISTS (SELECT FROM pg_extension WHERE extname = 'qlog') THEN CREATE EXTENSION qlog; END IF; END $$;
	SELECT queue_create('stopped');
	SELECT count(*) FROM queue_push_batch('stopped', ARRAY['1', '2', '3'], ARRAY['a', 'a', 'a']);
}

teardown
{
	SELECT queue_drop('stopped');
}

session locker
setup			{ BEGIN; }
step lock		{ SELECT payload FROM qlog_messages WHERE queue = 'stopped' AND payload::text = '1' FOR UPDATE; }
teardown		{ COMMIT; }

session consumer
step pop		{ SELECT payload FROM queue_pop('stopped', 9); }
step unorder	{ SELECT count(*) FROM queue_set('stopped', 'partition_concurrency', '8'); }

permutation lock pop unorder pop
