# A push that replaces acts at COMMIT, on the twin as it is by then.

setup { CREATE EXTENSION IF NOT EXISTS qlog; SELECT queue_create('iso_unique', jsonb_build_object('dedup_until', 'done')); }
teardown { SELECT queue_drop('iso_unique'); }

session a
step a_begin	{ BEGIN ISOLATION LEVEL REPEATABLE READ; }
step a_replace	{ SELECT FROM queue_push('iso_unique', '"a"', dedup_id => 'k', on_duplicate => 'replace'); }
step a_push		{ SELECT FROM queue_push('iso_unique', '"a"', dedup_id => 'k'); }
step a_delete	{ DELETE FROM qlog_messages WHERE queue = 'iso_unique'; }
step a_commit	{ COMMIT; }

session b
step b_push		{ SELECT FROM queue_push('iso_unique', '"b"', dedup_id => 'k'); }
step b_expired	{ SELECT FROM queue_push('iso_unique', '"b"', dedup_id => 'k', ttl => '1 us'); }
step b_replace	{ SELECT FROM queue_push('iso_unique', '"b again"', dedup_id => 'k', delay => '1 h', on_duplicate => 'replace'); }
step b_pop		{ SELECT payload FROM queue_pop('iso_unique'); }
step b_ack		{ SELECT queue_ack(lease_id) FROM qlog_leases WHERE queue = 'iso_unique'; }
step b_rows		{ SELECT payload, state FROM qlog_messages WHERE queue = 'iso_unique' ORDER BY payload::text; }

# The later commit wins, whichever call came first.
permutation a_begin a_replace b_push b_replace a_commit b_rows

# The twin is taken after the call, so the new message follows it.
permutation b_push a_begin a_replace b_pop a_commit b_rows b_ack

# A plain push is a duplicate of a twin that came first, unless that is expired.
permutation b_push a_begin a_push a_commit b_rows
permutation b_expired a_begin a_push a_commit b_rows

# A push that replaces waits for the delete of its twin.
permutation b_push a_begin a_delete b_replace a_commit b_rows
