-- A tour with the console. It shows a retry, a delay, a schedule and a dead letter.
--
-- After the README's installation, run these commands in the source tree:
--
--   $ . build/shop.env
--   $ psql -f doc/examples/tour.sql
--
-- Then start the worker tour.py or tour.mjs, as its opening comment says. Ann gets her mail now and Bob tomorrow.
-- The boss gets one mail when the worker starts, and another every minute. The bad address is retried at once,
-- and again after 1 and 2 seconds, and then becomes a dead letter.
--
-- Leave the worker running, and start the console in a second terminal:
--
--   $ . build/shop.env
--   $ make console-package
--   $ sudo npm install --global ./build/qlog-console.tgz
--   $ qlog-console
--
-- Open the printed address. The console shows Bob's delayed message, and the dead letter with its error.
-- Correct the address there, and the worker sends the mail.

SELECT queue_push('mail', '{"to": "ann@example.com"}');
SELECT queue_push('mail', '{"to": "nobody"}');
SELECT queue_push('mail', '{"to": "bob@example.com"}', delay => '1 day');

-- By default, a job is retried for half an hour.
SELECT queue_set('mail', 'retry_limit', '3');
