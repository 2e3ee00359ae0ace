#!/bin/sh
# Pushes the rows of a CSV file with COPY, through a foreign table on the server queue_copy.
#
# The columns are named like the arguments of queue_push, and only payload is required. A column "queue" can name the queue
# of each row, in place of the table's option. payload and headers are text (the fastest), json or jsonb, and payload_bytes
# is bytea. delay and ttl are intervals, where a bare number means seconds. A generated column must be STORED.
# A column "message_id uuid" sets an id that qlog has generated earlier. It needs the privilege manage, and nothing checks
# that the id is unique.
#
# Loading needs INSERT on the table and push on the queue. One bad row fails the statement. The defaults of the columns
# apply, but the table's constraints are not checked. With dedup ids you can safely repeat a load.
#
# HEADER MATCH refuses a file whose columns are in another order, and DateStyle says that the day comes first. Without
# these two, COPY misreads such files silently. Unlike qlog_load, COPY refuses blank lines, byte order marks and mixed line ends.
psql -Atq <<'SQL'
CREATE FOREIGN TABLE new_reminders (partition text, dedup_id text, deliver_at timestamptz, payload text)
SERVER queue_copy OPTIONS (queue 'reminders');
SET DateStyle = 'ISO, DMY';
COPY new_reminders FROM STDIN (FORMAT csv, HEADER MATCH);
partition,dedup_id,deliver_at,payload
ann,order-1,04/03/2099,"{""id"": 1}"
\.
SELECT partition, visible_at::date FROM qlog_messages WHERE queue = 'reminders'; -- => ann|2099-03-04
SQL
