// Serves the group billing of the queue "node", and then prints what each function does with that group.
'use strict';

const { Pool } = require('pg');

const qlog = require(`${process.env.TEST_INPUTS}/doc/clients/node`);

const QUEUE = 'node';
const BILLING = { group: 'billing' };

async function show(name, call) {
  console.log(`${name}: ${await call.then(() => 'done', (error) => error.message)}`);
}

async function main() {
  const db = new Pool({ allowExitOnIdle: true });
  await qlog.ensureQueue(db, qlog.defineQueue(QUEUE, { options: { retryLimit: 1 } }), { group: 'search' });
  const message = await qlog.push(db, QUEUE, 1);
  const handler = ({ attempt, isLastAttempt }) => {
    console.log(`last attempt: ${isLastAttempt}`);
    if (attempt === 1) throw new Error('no tax rate');
    runner.stop();
  };
  const runner = new qlog.Runner({}, { [QUEUE]: { handler, create: true } }, BILLING);
  await runner.run();
  await show('dead letters', qlog.deadLetters(db, QUEUE, BILLING));
  await show('dead letters of no group', qlog.deadLetters(db, QUEUE));
  await show('counts', qlog.queueCounts(db, QUEUE, BILLING));
  await show('cancel', qlog.jobCancel(db, QUEUE, message, BILLING));
  await show('reschedule', qlog.jobReschedule(db, QUEUE, message, { ...BILLING, delay: '1 h' }));
  await show('limit', qlog.ensureQueue(db, QUEUE, { ...BILLING, retryLimit: 3 }));
  await show('pause', qlog.pauseQueue(db, QUEUE, BILLING));
}

main();
