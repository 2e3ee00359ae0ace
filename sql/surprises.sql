-- Calls that are allowed, but seldom meant, give a warning. Their harmless neighbours give none.
\pset format unaligned
\pset tuples_only on

-- A retention of 0 is even refused.
SELECT queue_create('zero', '{"retention": "0"}');
SELECT queue_declare('zero', '{"retention_bytes": 0}');
SELECT queue_create('zero', '{"retention": "1 h", "retention_bytes": "1 GB"}');
SELECT queue_set('zero', 'retention', '0 s');
SELECT queue_set('zero', 'retention_bytes', 0);
SELECT queue_set('zero', 'retention', 'none'), queue_set('zero', 'retention_bytes', 'none'), queue_set('zero', 'consumed_retention', '0');
SELECT options FROM qlog_queues WHERE queue = 'zero';

-- A producer came first. Only the options that the call names are compared, by their values.
SELECT queue_push('mail', '1') IS NOT NULL;
SELECT queue_create('mail', '{"retry_limit": 10, "retry_delay": "10 s", "lease": "1 min"}', if_not_exists => true);
SELECT queue_set('mail', 'retry_limit', '10');
SELECT queue_create('mail', '{"lease": "60 s"}', true), queue_create('mail', '{"retry_limit": "10"}', true), queue_create('mail', if_not_exists => true);

-- A slip in a name warns once, when it creates its queue.
SELECT count(queue_push(name, '1')) FROM unnest(ARRAY['Mail', 'Mail', 'mail ', ' MAIL', U&'mail\00A0', 'mails', ' ']) AS name;
SELECT queue_create('OrderEvents'), queue_create('Zebra'), queue_create('Ledger'), queue_create('ledger');
SELECT count(queue_push(name, '1')) FROM unnest(ARRAY['orderEvents', 'zebra']) AS name;
SELECT count(queue_drop(queue)) FROM qlog_queues WHERE queue ~* '^\s*(zero|mail|orderevents|zebra|ledger|$)';
