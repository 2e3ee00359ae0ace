# An unforced drop of a group fails at COMMIT if the group has got work since the call. Two changes of one group take turns.
setup
{
  DO $$ BEGIN IF NOT EXISTS (SELECT FROM pg_extension WHERE extname = 'qlog') THEN CREATE EXTENSION qlog; END IF; END $$;
  SELECT queue_create('h'), queue_subscribe('h', 'old'), queue_unsubscribe('h', '');
}
teardown
{
  SELECT queue_drop('h');
}
session a
step a_begin   { BEGIN; }
step a_push    { SELECT count(queue_push('h', '1')); }
step a_delay   { SELECT count(queue_push('h', '1', delay => '1 h')); }
step a_finish  { SELECT count(*) FROM queue_pop('h', 1, 'old', auto_ack => true); }
step a_reject  { SELECT queue_reject(lease_id) FROM queue_pop('h', 1, 'old'); }
step a_limit   { SELECT queue_set('h', 'retry_limit', '1', 'old'); }
step a_commit  { COMMIT; }
session b
step b_begin   { BEGIN; }
step b_swap    { SELECT queue_subscribe('h', 'new'), queue_unsubscribe('h', 'old'); }
step b_force   { SELECT queue_unsubscribe('h', 'old', force => true); }
step b_pause   { SELECT queue_pause('h', 'pop', 'old'); }
step b_commit  { COMMIT; }
session c
step c_list    { SELECT consumer_group, group_paused, effective_options, (SELECT count(*) FROM qlog_messages AS m WHERE m.queue = 'h') FROM qlog_stat_consumer_groups WHERE queue = 'h'; }

permutation b_begin b_swap a_push b_commit c_list
permutation b_begin b_swap a_delay b_commit c_list
permutation b_begin b_swap a_push a_reject b_commit c_list
permutation b_begin b_swap a_push a_finish b_commit c_list
permutation b_begin b_force a_push b_commit c_list
# A push that commits later goes to the new group.
permutation a_begin a_push b_swap a_commit c_list
permutation b_begin b_pause a_limit b_commit c_list
permutation b_begin b_swap a_limit b_commit c_list
