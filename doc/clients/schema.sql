-- The table and the queues of the example workers, for a database that has qlog (README.md).
CREATE TABLE payment (id int, amount numeric CONSTRAINT amount_positive CHECK (amount > 0));
SELECT qlog.queue_create('urgent'), qlog.queue_create('payments');
