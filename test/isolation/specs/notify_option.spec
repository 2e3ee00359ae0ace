# The option "notify" sends one notification per queue and transaction, and only if the push or redrive commits.
setup
{
  DO $$ BEGIN IF NOT EXISTS (SELECT FROM pg_extension WHERE extname = 'qlog') THEN CREATE EXTENSION qlog; END IF; END $$;
  SELECT count(queue_create(name, jsonb_build_object('notify', true))) FROM unnest(ARRAY['loud', repeat('x', 70)]) AS name;
}
teardown
{
  SELECT count(queue_drop(name)) FROM unnest(ARRAY['loud', repeat('x', 70)]) AS name;
}
session a
step a_begin     { BEGIN; }
step a_push      { SELECT count(queue_push('loud', '1')) FROM queue_push_batch('loud', ARRAY['2', '3']); }
step a_commit    { COMMIT; }
step a_savepoint { SAVEPOINT s; }
step a_undo      { ROLLBACK TO s; }
step a_delayed   { SELECT count(queue_push('loud', '1', delay => '1 h')); }
step a_long_name { SELECT count(queue_push(repeat('x', 70), '1')); }
step a_off       { SELECT queue_reset('loud', 'notify'); }
step a_redrive   { SELECT queue_redrive('loud'); }
session b
step b_reject    { SELECT sum(queue_reject(lease_id)) FROM queue_pop('loud', 10); }

# A notification reaches an idle session at any moment, so the listener waits inside a transaction.
session l
setup
{
  SET client_min_messages = warning;
  LISTEN "qlog.loud";
  DO $$ BEGIN EXECUTE format('LISTEN %I', 'qlog.' || repeat('x', 70)); END $$;
}
step l_begin     { BEGIN; }
step l_hear      { COMMIT; }

permutation l_begin a_begin a_push l_hear l_begin a_commit l_hear l_begin b_reject a_redrive l_hear
permutation l_begin a_begin a_savepoint a_push a_undo a_commit a_delayed a_off a_push l_hear
permutation l_begin a_long_name l_hear
