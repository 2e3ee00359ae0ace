// A worker with the runner of the side's Node.js package.
'use strict';

const { Reject, Runner } = require('qlog-pg');

async function work({ db, payload }) {
  const { rows: [{ verdict }] } = await db.query('SELECT app.job($1, $2) AS verdict', [payload.n, JSON.stringify(payload)]);
  if (verdict === 'fail') throw new Error('the job fails');
  if (verdict === 'reject') throw new Reject('the job is rejected');
}

const runner = new Runner({}, { jobs: work }, { concurrency: 4 });
runner.stopOnSignals();
runner.run();
