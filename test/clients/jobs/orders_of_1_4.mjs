// A worker that runs with the package of 1.4 and with today's: orders_of_1_4.mjs ship|fail
import { Runner } from 'qlog-pg';

const mustFail = process.argv[2] === 'fail';

async function orders(job) {
  const note = (what) => async () => {
    await job.db.query('INSERT INTO done VALUES ($1, $2)', [job.payload, what]);
    if (what === 'ship' && mustFail) throw new Error('no truck');
  };
  await job.step('charge', note('charge'));
  if (job.payload === 'sleeps') await job.sleep('nap', '1 day');
  if (job.payload === 'waits') await job.waitFor('go');
  try {
    await job.step('ship', note('ship'), mustFail ? { retries: 0 } : undefined);
  } catch (error) {
    if (error.name !== 'StepFailed') throw error;
    await job.step('refund', note('refund'));
  }
  if (job.payload === 'fails') await job.waitFor('go');
}

const log = (text, error) => console.log(text, error.code ?? error.message);
const runner = new Runner({}, { orders }, { log });
runner.stopOnSignals();
await runner.run();
