# A group that begins with what is new: a message comes to it when its push commits after the call of the subscription. Names of
# groups are taken one transaction at a time.
setup
{
  DO $$ BEGIN IF NOT EXISTS (SELECT FROM pg_extension WHERE extname = 'qlog') THEN CREATE EXTENSION qlog; END IF; END $$;
  SELECT queue_create('s');
  SELECT queue_push('s', '"old"', 'x') IS NOT NULL AS pushed;
}
teardown
{
  SELECT queue_drop('s');
}
session a
step a_begin   { BEGIN; }
step a_sub     { SELECT queue_subscribe('s', 'g'); }
step a_own     { SELECT count(queue_push('s', '"own"', 'x')); }
step a_commit  { COMMIT; }
step a_abort   { ROLLBACK; }
session b
step b_begin   { BEGIN; }
step b_x       { SELECT count(queue_push('s', '"x"', 'x')); }
step b_new     { SELECT count(queue_push('s', '"new partition"', 'y')); }
step b_commit  { COMMIT; }
step b_abort   { ROLLBACK; }
session c
setup          { SET qlog.auto_create = off; }
step c_sub     { SELECT queue_subscribe('s', 'g', 'oldest'); }
step c_unsub   { SELECT queue_unsubscribe('s', 'g', force => true); }
step c_pop     { SELECT payload FROM queue_pop('s', 10, max_partitions => 10, consumer_group => 'g') ORDER BY partition, "position"; }
step c_groups  { SELECT consumer_group, lag FROM qlog_stat_consumer_groups WHERE queue = 's' ORDER BY 1; }

# a push that is open when the group begins
permutation b_begin b_x b_new a_sub b_commit c_groups c_pop
permutation b_begin b_x b_new a_sub b_abort c_groups c_pop
# a push that commits before an open subscription does, and one that does after it
permutation a_begin a_sub b_x b_new c_groups a_commit c_groups b_x c_pop
permutation a_begin a_sub a_own b_begin b_x a_commit b_commit c_pop
permutation a_begin a_sub b_x a_abort c_groups
# the same name at the same time
permutation a_begin a_sub c_sub a_commit c_pop
permutation a_begin a_sub c_sub a_abort c_pop
permutation a_begin a_sub c_pop a_commit c_groups
permutation a_begin a_sub c_pop a_abort c_groups
permutation a_begin a_sub c_unsub a_commit c_groups
permutation a_begin a_sub c_unsub a_abort c_groups
