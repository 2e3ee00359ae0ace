# A group that replaces an unread default group gets its backlog. That COMMIT waits for locked messages, so that it undoes
# no pause and no delete.
setup
{
  DO $$ BEGIN IF NOT EXISTS (SELECT FROM pg_extension WHERE extname = 'qlog') THEN CREATE EXTENSION qlog; END IF; END $$;
  SELECT queue_create('h');
  SELECT count(*) FROM queue_push_batch('h', ARRAY['1', '2'], ARRAY['x', 'y']);
}
teardown
{
  SELECT queue_drop('h');
}
session a
step a_begin   { BEGIN; }
step a_pause   { SELECT count(*) FROM queue_pause('h', partition => 'x'); }
step a_update  { UPDATE qlog_messages SET visible_at = 'infinity' WHERE queue = 'h' AND partition = 'x'; }
step a_delete  { DELETE FROM qlog_messages WHERE queue = 'h' AND partition = 'x'; }
step a_commit  { COMMIT; }
step a_abort   { ROLLBACK; }
session b
step b_begin   { BEGIN; }
step b_swap    { SELECT queue_subscribe('h', 'g'), queue_unsubscribe('h', ''); }
step b_new     { SELECT queue_subscribe('h', 'g', 'new'), queue_unsubscribe('h', ''); }
step b_commit  { COMMIT; }
session c
step c_list    { SELECT consumer_group, partition, state FROM qlog_messages WHERE queue = 'h' ORDER BY 1, 2; }

permutation a_begin a_pause b_swap a_commit c_list
permutation a_begin a_update b_swap a_commit c_list
permutation a_begin a_pause b_swap a_abort c_list
permutation a_begin a_delete b_swap a_commit c_list
permutation b_begin b_swap a_pause b_commit c_list
permutation b_swap a_pause c_list

# Groups that get no backlog wait for nobody.
permutation a_begin a_pause b_new a_commit c_list
