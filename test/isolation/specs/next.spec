# The ack of queue_next commits by itself, even if the transaction of its pop rolls back.
setup
{
  DO $$ BEGIN IF NOT EXISTS (SELECT FROM pg_extension WHERE extname = 'qlog') THEN CREATE EXTENSION qlog; END IF; END $$;
  SELECT queue_create('n', jsonb_build_object('retry_delay', '0', 'lease', '1 h'));
  SELECT count(*) FROM queue_push_batch('n', ARRAY['1', '2', '3'], ARRAY['x', 'x', 'x']);
  CREATE PROCEDURE next_batch(keep boolean) LANGUAGE plpgsql AS $$
  DECLARE
    lease bigint := (SELECT lease_id FROM qlog_leases WHERE queue = 'n');
    acked bigint;
    messages json;
  BEGIN
    CALL queue_next('n', lease, wait => '0', acked => acked, messages => messages);
    RAISE NOTICE 'acked %, got %', acked, messages -> 0 -> 'payload';
    IF NOT keep THEN ROLLBACK; END IF;
  END $$;
}
teardown
{
  DROP PROCEDURE next_batch;
  SELECT queue_drop('n');
}
session a
step a_next    { CALL next_batch(true); }
step a_undone  { CALL next_batch(false); }
session b
step b_pop     { SELECT messages -> 0 -> 'payload' AS payload, messages -> 0 -> 'attempt' AS attempt FROM queue_pop_json('n'); }
step b_begin   { BEGIN; }
step b_ack     { SELECT queue_ack(lease_id) FROM qlog_leases WHERE queue = 'n'; }
step b_commit  { COMMIT; }

permutation b_pop a_next b_pop a_undone b_pop

# Of two acks of one lease, the first to commit counts.
permutation a_next b_begin b_ack a_next b_commit
