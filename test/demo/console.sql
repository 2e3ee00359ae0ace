-- The traffic of a small shop for `make console`: waves of work, retries, poison messages, a slow group and a stuck lease.
SET client_min_messages = warning;
CREATE EXTENSION qlog_own_schema CASCADE;
CREATE EXTENSION qlog_jobs SCHEMA qlog;
ALTER DATABASE postgres SET search_path = public, qlog;
ALTER DATABASE postgres SET synchronous_commit = off;
SET search_path = public, qlog;

CREATE TABLE invoice (order_id int, amount numeric CHECK (amount > 0));

SELECT queue_create('emails', '{"retry_delay": "5 s", "retry_limit": 5}');
SELECT queue_create('invoices', '{"retry_delay": "1 s", "retry_limit": 2, "trace_every": 1, "consumed_retention": "1 h"}');
SELECT queue_create('webhooks', '{"retry_delay": "4 s", "retry_limit": 2, "trace_every": 1}');
SELECT queue_create('events', '{"retention": "1 day"}');
SELECT queue_create('thumbnails', '{"max_bytes": "1 MB"}');
SELECT queue_create('reminders');
SELECT queue_create('exports');
SELECT queue_subscribe('events', 'search'), queue_subscribe('events', 'analytics'), queue_unsubscribe('events', '');
SELECT flow_push(flow, 'exports', json_build_object('report', 'sales', 'week', week)) FROM flow_open('emails') AS flow, generate_series(1, 18) AS week;
SELECT job_ack(lease_id, message_id, json_build_object('file', format('sales-%s.csv', payload->>'week'))::text) FROM queue_pop('exports', 6);
SELECT FROM queue_pop('exports', lease => '1 day');
SELECT job_report(queue, message_id, '{"rows": 4200, "of": 9000}') FROM qlog_messages WHERE state = 'leased';
SELECT queue_pause('exports', 'pop');

CREATE FUNCTION total_sales() RETURNS numeric LANGUAGE sql RETURN (SELECT sum(amount) FROM invoice);
SELECT handler_set('totals', 'total_sales', outcomes => '10 min');
SELECT schedule_set('totals', 'sales', '10 seconds');

CREATE FUNCTION one_of(VARIADIC choices text[]) RETURNS text LANGUAGE sql RETURN choices[1 + floor(random() ^ 2 * cardinality(choices))];
CREATE FUNCTION customer() RETURNS text LANGUAGE sql RETURN one_of('acme', 'globex', 'initech', 'umbrella', 'hooli', 'wonka', 'tyrell');

-- A series with this many rows on average.
CREATE FUNCTION about(mean float8) RETURNS SETOF int LANGUAGE sql AS 'SELECT generate_series(1, floor(mean + random())::int)';

CREATE PROCEDURE produce() LANGUAGE plpgsql AS $$
DECLARE
  wave float8;
BEGIN
  PERFORM setseed(0.5);
  FOR tick IN 1..2000000000 LOOP
    wave := 1 + 0.7 * sin(tick / 30.0) + 0.2 * sin(tick / 7.0);
    PERFORM queue_push('emails', jsonb_build_object('to', 'office@' || customer() || '.example', 'template', one_of('receipt', 'shipped', 'welcome')))
    FROM about(19 * wave);
    PERFORM queue_push('invoices', jsonb_build_object('order', 70000 + 10 * tick + n, 'customer', who, 'amount', CASE
        WHEN tick % 90 = 2 AND n = 1 THEN to_jsonb('12,50'::text) WHEN tick % 210 = 5 AND n = 1 THEN to_jsonb(-20)
        ELSE to_jsonb(round((5 + 200 * random())::numeric, 2)) END),
      partition => who, headers => jsonb_build_object('source', 'checkout'))
    FROM (SELECT n, customer() AS who FROM about(1 + wave) AS n) AS orders;
    PERFORM queue_push('webhooks', jsonb_build_object('url', 'https://' || who || '.example/orders', 'order', 70000 + 10 * tick), partition => who)
    FROM (SELECT customer() AS who FROM about(0.8)) AS calls;
    PERFORM queue_push('events', jsonb_build_object('type', one_of('page.viewed', 'cart.changed', 'order.placed'), 'user', floor(random() * 9000)))
    FROM about(4 * (2 - wave));
    PERFORM queue_push('thumbnails', '\x89504e470d0a1a0a0000000d49484452'::bytea || sha512(tick::text::bytea)) FROM about(0.6);
    PERFORM queue_push('reminders', jsonb_build_object('cart', tick), delay => (1 + 9 * random()) * interval '1 min') FROM about(0.3);
    COMMIT;
    PERFORM pg_sleep(0.25);
  END LOOP;
END $$;

CREATE PROCEDURE handle(queue text, message qlog_message) LANGUAGE plpgsql AS $$
BEGIN
  IF queue = 'invoices' THEN
    INSERT INTO invoice VALUES ((message.payload->>'order')::int, (message.payload->>'amount')::numeric);
  ELSIF queue = 'emails' AND random() < 0.01 THEN
    RAISE '451 the mailbox is busy, try again later';
  ELSIF queue = 'webhooks' AND message.partition = 'tyrell' THEN
    RAISE 'HTTP 503 from tyrell.example';
  ELSIF queue = 'webhooks' AND random() < 0.05 THEN
    RAISE 'no answer within 10 s';
  END IF;
END $$;

-- The lease is committed first, as by a worker that does its work outside the database.
CREATE PROCEDURE consume(queue text, batch int, consumer_group text DEFAULT '') LANGUAGE plpgsql AS $$
DECLARE
  messages qlog_message[];
  message qlog_message;
BEGIN
  LOOP
    messages := ARRAY(SELECT m FROM queue_pop(queue, batch, consumer_group) AS m);
    COMMIT;
    PERFORM pg_sleep(0.25);
    FOREACH message IN ARRAY messages LOOP
      BEGIN
        PERFORM queue_ack(message.lease_id, ARRAY[message.message_id], strict => true);
        CALL handle(queue, message);
      EXCEPTION WHEN OTHERS THEN
        PERFORM queue_nack(message.lease_id, ARRAY[message.message_id], reason => SQLERRM);
      END;
      COMMIT;
    END LOOP;
  END LOOP;
END $$;

CREATE PROCEDURE hang() LANGUAGE plpgsql AS $$
BEGIN
  PERFORM queue_push('thumbnails', '\x474946383961'::bytea, partition => 'catalogue') FROM generate_series(1, 9);
  COMMIT;
  PERFORM FROM queue_pop('thumbnails', 2, partition => 'catalogue', lease => '1 day');
END $$;
