# A seek ends the leases of what is sought when it commits: acknowledgements that commit later fail with 40001, those
# before it stand, and what they acknowledged is delivered again if the seek goes back behind it. Other groups and other
# partitions do not notice.
setup
{
  DO $$ BEGIN IF NOT EXISTS (SELECT FROM pg_extension WHERE extname = 'qlog') THEN CREATE EXTENSION qlog; END IF; END $$;
  SELECT queue_create('k');
  CREATE TABLE worked (who text);
  SELECT count(*) FROM queue_push_batch('k', ARRAY['1', '2', '3', '4'], ARRAY['x', 'x', 'y', 'y']);
  SELECT queue_subscribe('k', 'g', 'oldest'), queue_subscribe('k', 'other', 'oldest');
}
setup
{
  SELECT count(*) FROM queue_pop('k', 10, partition => 'x', consumer_group => 'other');
}
teardown
{
  DROP TABLE worked;
  SELECT queue_drop('k');
}
session a
step a_begin   { BEGIN; }
step a_x       { SELECT payload, attempt FROM queue_pop('k', 10, partition => 'x', consumer_group => 'g'); }
step a_y       { SELECT payload, attempt FROM queue_pop('k', 1, partition => 'y', consumer_group => 'g'); }
step a_auto    { SELECT payload, attempt FROM queue_pop('k', 10, partition => 'x', consumer_group => 'g', auto_ack => true); }
step a_ack     { INSERT INTO worked VALUES ('a'); SELECT queue_ack(lease_id) FROM qlog_leases WHERE queue = 'k' AND consumer_group = 'g' AND partition = 'x'; }
step a_nack    { SELECT queue_nack(lease_id, retry_after => '0') FROM qlog_leases WHERE queue = 'k' AND consumer_group = 'g' AND partition = 'x'; }
step a_other   { SELECT queue_ack(lease_id) FROM qlog_leases WHERE queue = 'k' AND consumer_group = 'other'; }
step a_commit  { COMMIT; }
step a_abort   { ROLLBACK; }
session b
step b_begin   { BEGIN; }
step b_all     { SELECT queue_seek('k', 'g', to_position => 0); }
step b_end     { SELECT queue_seek('k', 'g', to_end => true); }
step b_x       { SELECT queue_seek('k', 'g', 'x', to_position => 1); }
step b_commit  { COMMIT; }
step b_abort   { ROLLBACK; }
session c
step c_push    { SELECT count(queue_push('k', '5', 'x')); }
step c_seek    { SELECT queue_seek('k', 'g', to_position => 0); }
step c_unsub   { SELECT queue_unsubscribe('k', 'g', force => true); }
step c_state   { SELECT consumer_group, lag, leased, (SELECT string_agg(who, ',') FROM worked) AS worked FROM qlog_stat_consumer_groups WHERE queue = 'k' ORDER BY 1; }
step c_pop     { SELECT payload, attempt FROM queue_pop('k', 10, max_partitions => 10, consumer_group => 'g') ORDER BY partition, "position"; }

permutation a_x a_begin a_ack b_all a_commit c_state c_pop
permutation a_x a_begin a_ack b_x a_commit c_state c_pop
permutation a_x a_begin a_ack b_begin b_all a_commit b_commit c_state c_pop
permutation a_x a_begin a_ack b_begin b_all b_abort a_commit c_state c_pop
permutation a_x a_y b_x a_nack c_state c_pop
permutation a_begin a_auto b_all a_commit c_state c_pop
permutation a_begin a_auto b_x a_abort c_state c_pop
permutation a_begin a_x b_x a_commit c_state c_pop
permutation a_begin a_y b_x a_commit c_state c_pop
permutation a_begin a_other b_all a_commit c_state
# the end is the end at the call: what is pushed before the COMMIT is delivered
permutation b_begin b_end c_push b_commit c_push c_pop
# two changes of one group, one after the other
permutation b_begin b_x c_seek b_commit c_pop
permutation b_begin b_all c_unsub b_commit c_state
permutation b_begin b_all c_unsub b_abort c_state
permutation b_begin b_all c_pop b_commit c_pop
