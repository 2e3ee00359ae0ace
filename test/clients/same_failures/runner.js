// A runner for full/clients/same_failures.pl. The arguments are its queues.
'use strict';

const { Reject, Runner, Snooze, Unavailable } = require(`${process.env.TEST_INPUTS}/doc/clients/node`);

async function handle({ db, payload, attempt }) {
  const { rows: [{ failure }] } = await db.query('SELECT run($1, $2) AS failure', [JSON.stringify(payload), attempt]);
  if (failure === 'error') throw new Error('planned error');
  if (failure === 'reject') throw new Reject('planned reject');
  if (failure === 'snooze') throw new Snooze('1 h');
  if (failure === 'refusal' || failure === 'outage') throw new Unavailable('1 h', { onlyPartition: failure === 'refusal' });
}

new Runner({}, Object.fromEntries(process.argv.slice(2).map((queue) => [queue, handle]))).run();
