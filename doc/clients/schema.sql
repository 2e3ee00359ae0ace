-- The table and the queues of the example workers.
CREATE EXTENSION IF NOT EXISTS qlog;
CREATE TABLE payment (id int, amount numeric CONSTRAINT amount_positive CHECK (amount > 0));
SELECT queue_create('urgent', '{"retry_delay": "1 s"}'), queue_create('payments', '{"retry_delay": "1 s"}');
