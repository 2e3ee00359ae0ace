-- The table and the queues of the example workers.
CREATE EXTENSION IF NOT EXISTS qlog;
CREATE TABLE payment (id int, amount numeric CONSTRAINT amount_positive CHECK (amount > 0));
SELECT set_config('search_path', current_setting('search_path') || ', ' || extnamespace::regnamespace, false) FROM pg_extension WHERE extname = 'qlog';
SELECT queue_create('urgent', '{"retry_delay": "1 s"}'), queue_create('payments', '{"retry_delay": "1 s"}');
