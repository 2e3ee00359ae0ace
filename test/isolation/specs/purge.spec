# A purge takes what waits at its call: not what is pushed later or not committed then, nor what consumers hold.
setup
{
  DO $$ BEGIN IF NOT EXISTS (SELECT FROM pg_extension WHERE extname = 'qlog') THEN CREATE EXTENSION qlog; END IF; END $$;
  SELECT queue_create('p');
  SELECT count(*) FROM queue_push_batch('p', ARRAY['1', '2', '3'], ARRAY['x', 'x', 'y']);
  SELECT queue_subscribe('p', 'g', 'oldest');
}
teardown
{
  SELECT queue_drop('p');
}
session a
step a_begin   { BEGIN; }
step a_push    { SELECT count(queue_push('p', '"a"', 'x')); }
step a_pop     { SELECT payload FROM queue_pop('p', 1, partition => 'x', consumer_group => 'g'); }
step a_auto    { SELECT payload FROM queue_pop('p', 1, partition => 'x', consumer_group => 'g', auto_ack => true); }
step a_ack     { SELECT queue_ack(lease_id) FROM qlog_leases WHERE queue = 'p' AND consumer_group = 'g'; }
step a_commit  { COMMIT; }
step a_abort   { ROLLBACK; }
session b
step b_begin   { BEGIN; }
step b_all     { SELECT queue_purge('p'); }
step b_x       { SELECT queue_purge('p', 'x'); }
step b_own     { SELECT count(queue_push('p', '"own"', 'x')); }
step b_commit  { COMMIT; }
step b_abort   { ROLLBACK; }
session c
step c_push    { SELECT count(queue_push('p', '"c"', 'y')); }
step c_state   { SELECT consumer_group, lag, leased FROM qlog_stat_consumer_groups WHERE queue = 'p' ORDER BY 1; }
step c_pop     { SELECT payload FROM queue_pop('p', 10, max_partitions => 10, consumer_group => 'g') ORDER BY partition, "position"; }

permutation a_begin a_push b_all a_commit c_state c_pop
permutation a_begin a_push b_x a_abort c_state c_pop
permutation b_begin b_all c_push c_state b_commit c_state c_push c_pop
permutation b_begin b_own b_all b_commit c_state c_pop
permutation b_begin b_all b_abort c_state c_pop
permutation a_pop a_begin a_ack b_all a_commit c_state
permutation a_pop a_begin a_ack b_all a_abort c_state
permutation a_begin a_auto b_all a_commit c_state
permutation a_begin a_auto b_x a_abort c_state c_pop
