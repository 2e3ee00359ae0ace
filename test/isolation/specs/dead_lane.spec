# The first dead letter of a group makes the place for its letters. While the group is sought or dropped that place must not
# be made for the group that goes: a reject waits, a nack and the worker leave the message dying until the seek has ended.
# Afterwards the letters of the group are where they were, and one more goes to the same place.
setup
{
  DO $$ BEGIN IF NOT EXISTS (SELECT FROM pg_extension WHERE extname = 'qlog') THEN CREATE EXTENSION qlog; END IF; END $$;
  SELECT queue_create('d', jsonb_build_object('retry_limit', 0));
  SELECT count(*) FROM queue_push_batch('d', ARRAY['1', '2']);
  SELECT queue_subscribe('d', 'g', 'oldest');
}
teardown
{
  SELECT queue_drop('d');
}
session a
step a_begin   { BEGIN; }
step a_seek    { SELECT queue_seek('d', 'g', to_position => 0, force => true); }
step a_one     { SELECT queue_seek('d', 'g', '', to_position => 0); }
step a_drop    { SELECT queue_unsubscribe('d', 'g', force => true); }
step a_commit  { COMMIT; }
step a_abort   { ROLLBACK; }
session b
step b_pop     { SELECT payload, attempt FROM queue_pop('d', consumer_group => 'g'); }
step b_begin   { BEGIN; }
step b_reject  { SELECT queue_reject(lease_id) FROM qlog_leases WHERE queue = 'd'; }
step b_nack    { SELECT queue_nack(lease_id) FROM qlog_leases WHERE queue = 'd'; }
step b_commit  { COMMIT; }
step b_abort   { ROLLBACK; }
session c
step c_settle  { DO $$ BEGIN WHILE (SELECT delayed > 0 FROM qlog_stat_queues WHERE queue = 'd') LOOP PERFORM pg_sleep(0.01); END LOOP; END $$; }
step c_letters { SELECT consumer_group, payload, attempts, reason FROM qlog_dead_letters WHERE queue = 'd' ORDER BY payload::text; }
step c_group   { SELECT consumer_group, lag, leased FROM qlog_stat_consumer_groups WHERE queue = 'd' AND consumer_group <> ''; }
step c_pop     { SELECT payload, attempt FROM queue_pop('d', 10, consumer_group => 'g') ORDER BY "position"; }
step c_back    { SELECT queue_redrive('d', 'g'); }

# the seek first: the lease has ended
permutation b_pop a_begin a_seek b_reject a_commit c_letters c_group c_pop
permutation b_pop a_begin a_seek b_reject a_abort c_letters c_group c_pop
permutation b_pop a_begin a_one b_reject a_commit c_letters c_group c_pop
permutation b_pop a_begin a_drop b_reject a_commit c_letters c_group
permutation b_pop a_begin a_seek b_nack a_commit c_settle c_letters c_group c_pop
permutation b_pop a_begin a_seek b_nack a_abort c_settle c_letters c_group c_pop
permutation b_pop a_begin a_drop b_nack a_commit c_settle c_letters c_group
# the lane first: it goes with the group
permutation b_pop b_begin b_reject a_seek b_commit c_letters c_group c_pop
permutation b_pop b_begin b_reject a_begin a_seek b_abort a_commit b_pop b_nack c_settle c_letters c_group
permutation b_pop b_reject a_begin a_seek b_pop b_reject a_commit c_letters c_group c_back c_letters c_group
permutation b_pop b_begin b_reject a_drop b_commit c_letters c_group
