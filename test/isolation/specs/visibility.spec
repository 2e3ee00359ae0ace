# A message can be popped once its transaction has committed, by a consumer whose snapshot sees that; order is the order of
# the commits, and a transaction that has not committed holds up nobody.
setup
{
  DO $$ BEGIN IF NOT EXISTS (SELECT FROM pg_extension WHERE extname = 'qlog') THEN CREATE EXTENSION qlog; END IF; END $$;
  CREATE TABLE t (i int);
  SELECT queue_create('v');
}
teardown
{
  DROP TABLE t;
  SELECT queue_drop('v');
}
session a
step a_begin   { BEGIN; }
step a_push    { SELECT count(queue_push('v', '"a"')); }
step a_row     { INSERT INTO t VALUES (1); }
step a_commit  { COMMIT; }
step a_abort   { ROLLBACK; }
session b
step b_begin   { BEGIN; }
step b_push    { SELECT count(queue_push('v', '"b"')); }
step b_commit  { COMMIT; }
session c
step c_old     { BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT count(*) FROM t; }
step c_peek    { SELECT "position", payload FROM queue_peek('v'); }
step c_rows    { SELECT count(*) FROM t; }
step c_pop     { SELECT "position", payload FROM queue_pop('v', 10); }
step c_commit  { COMMIT; }

permutation a_begin b_begin a_push b_push c_peek b_commit c_peek a_commit c_peek
permutation a_begin a_row a_push b_push c_peek a_commit c_rows c_peek
permutation a_begin a_row a_push a_abort b_push c_peek
permutation c_old a_begin a_row a_push a_commit c_rows c_pop c_commit c_rows c_pop
