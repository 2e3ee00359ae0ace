// A batch handler with parsed payloads and a hook, for the table and the queues of ../clients/schema.sql.
// The rows of a batch commit together, with the acks of all its jobs.
// In TypeScript, write new Runner<{ payments: number }>(...), or give the handler the argument type RunnerBatch<number>.

import { Runner } from 'qlog-pg';

const runner = new Runner({}, {
  payments: {
    batch: 500, concurrency: 2, timeout: '1 min', payload: ({ id }) => Number(id),
    async handler({ db, jobs }) {
      await db.query('INSERT INTO payment (id) SELECT unnest($1::int[])', [jobs.map((job) => job.payload)]);
      runner.stop(); // only in this example
    },
  },
}, {
  // The hook gets each job or batch, which fails if the hook throws. The COMMIT follows the hook.
  async around(work, next) {
    await next();
    console.log(work.queue, 'jobs' in work ? work.jobs.length : 1); // => payments 2
  },
});
await runner.run();
