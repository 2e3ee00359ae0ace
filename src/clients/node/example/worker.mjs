// The jobs of the shop. Start any number of these: node worker.mjs
import { setTimeout as sleep } from 'node:timers/promises';
import { Reject, Runner, push } from 'qlog-pg';

/**
 * The invoice, the push of the mail and the ack commit together, so they happen once.
 * @param {import('qlog-pg').Job<{ orderId: number }>} job
 */
async function bill({ db, payload }) {
  const {
    rows: [order],
  } = await db.query('SELECT customer, amount FROM orders WHERE id = $1', [payload.orderId]);
  if (!(order?.amount > 0)) throw new Reject(`order ${payload.orderId} has nothing to bill`);
  await db.query('INSERT INTO invoices VALUES ($1, $2)', [payload.orderId, order.amount]);
  await push(db, 'mail', { to: order.customer, text: `Please pay ${order.amount}.` });
}

/**
 * Holds no connection. A mail can be sent twice, so a real mail service gets the message id as its
 * idempotency key.
 * @param {import('qlog-pg').Job<{ to: string, text: string }>} job
 */
async function sendMail({ payload, signal }) {
  await sleep(20, null, { signal }); // stands for the call of that service
  console.log(`mail to ${payload.to}: ${payload.text}`);
}

/** @param {import('qlog-pg').Batch<{ path: string }>} batch */
function storeViews({ db, jobs }) {
  return db.query('INSERT INTO page_views SELECT * FROM unnest($1::text[], $2::timestamptz[])', [
    jobs.map((job) => job.payload.path),
    jobs.map((job) => job.pushed_at),
  ]);
}

/** @param {import('qlog-pg').Job} job */
async function report({ db }) {
  const {
    rows: [{ total }],
  } = await db.query('SELECT coalesce(sum(amount), 0) AS total FROM invoices');
  await push(db, 'mail', { to: 'owner@example.org', text: `We have billed ${total}.` });
}

const runner = new Runner(
  {},
  {
    invoices: bill,
    mail: { handler: sendMail, timeout: '30 s' },
    views: { handler: storeViews, batch: 500 },
    reports: report,
  },
  {
    concurrency: 20,
    schedules: [
      {
        name: 'report',
        cron: process.env.REPORT_CRON ?? '0 6 * * *',
        timeZone: 'Europe/Berlin',
        queue: 'reports',
      },
    ],
    async around(work, next) {
      const start = performance.now();
      await next();
      console.log(`${work.queue}: done in ${Math.round(performance.now() - start)} ms`);
    },
  },
);
runner.stopOnSignals();
await runner.run();
