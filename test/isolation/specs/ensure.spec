# A call that finds its work done holds nobody up until COMMIT, so migrations may name queues and groups in any order.
setup
{
  DO $$ BEGIN IF NOT EXISTS (SELECT FROM pg_extension WHERE extname = 'qlog') THEN CREATE EXTENSION qlog; END IF; END $$;
  SELECT queue_create('e1', jsonb_build_object('auto_subscribe', true)), queue_create('e2'), queue_subscribe('e1', 'g'), queue_subscribe('e2', 'g');
}
teardown
{
  SELECT queue_drop('e1', true), queue_drop('e2', true);
}
session a
step a_begin   { BEGIN; }
step a_1       { SELECT queue_create('e1', if_not_exists => true), queue_subscribe('e1', 'g'), queue_unsubscribe('e1', 'none'); }
step a_2       { SELECT queue_create('e2', if_not_exists => true), queue_subscribe('e2', 'g'); }
step a_set     { SELECT queue_set('e1', 'lease', '1 min'); }
step a_drop    { SELECT queue_drop('e1'); }
step a_commit  { COMMIT; }
step a_abort   { ROLLBACK; }
session b
step b_begin   { BEGIN; }
step b_1       { SELECT queue_create('e1', if_not_exists => true); }
step b_2       { SELECT queue_create('e2', if_not_exists => true), queue_subscribe('e2', 'g'); }
step b_group   { SELECT queue_subscribe('e1', 'g'); }
step b_create  { SELECT queue_create('e1'); }
step b_rename  { SELECT queue_rename('e2', 'e1'); }
step b_commit  { COMMIT; }
session c
step c_use     { SELECT count(queue_push('e1', '1')), (SELECT count(*) FROM queue_pop('e1', consumer_group => 'none')); }
step c_drop    { SELECT queue_drop('e1'); }

permutation a_begin a_1 c_use c_drop a_commit
permutation a_begin b_begin a_1 b_2 a_2 b_1 b_group a_commit b_commit
# A name that is taken is refused without a wait for its queue's lock.
permutation a_begin a_set b_1 b_create b_rename a_commit
# The outcome of a drop is awaited, also if the session knows the queue.
permutation b_1 a_begin a_drop b_1 a_commit
permutation b_begin b_1 a_begin a_drop b_1 a_abort c_drop b_commit
