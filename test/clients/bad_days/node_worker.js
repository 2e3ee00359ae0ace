// A runner for long/bad_days.pl. Each job writes its row, and then pushes.
'use strict';

const { Runner, push } = require(`${process.env.TEST_INPUTS}/doc/clients/node`);

async function payments({ db, payload }) {
  await db.query('INSERT INTO payment VALUES ($1, 1)', [payload.id]);
  await push(db, 'thanks', payload.id);
}

const shutdownTimeout = `${process.env.STOP_TIMEOUT} s`;
const runner = new Runner({}, { payments }, { concurrency: 3, shutdownTimeout });
runner.stopOnSignals();
runner.run();
