#!/usr/bin/env bash
# Pushes one message and then a batch with psql. First create the queues with "psql -f doc/clients/schema.sql".
#
# psql quotes a value that is passed with -v and written as :'name'. That works on standard input, but not with -c.
# Such values are visible in ps, and Linux limits each to 128 kB.
set -e

psql -XAtq -v ON_ERROR_STOP=1 -v payload='{"id": 1, "amount": 10}' >/dev/null <<'SQL'
SELECT queue_push('urgent', :'payload', headers => '{"from": "shop"}', ttl => '1 h');
SQL

batch='[{"id": 2, "amount": 20}, {"id": 3, "amount": 30}]'
psql -XAtq -v ON_ERROR_STOP=1 -v batch="$batch" <<<"SELECT count(*) FROM queue_push_batch_json('payments', :'batch')" # => 2
