// A batch handler for the queue in the first argument. A bad job makes it fail, or end its process.
import { writeSync } from 'node:fs';
import { Runner } from 'qlog-pg';

const [queue, way] = process.argv.slice(2);

async function handler({ db, jobs }) {
  const numbers = jobs.map((job) => job.payload);
  writeSync(1, `${numbers.length}\n`);
  if (numbers.includes(0) && way === 'exit') process.exit(3);
  if (numbers.includes(0)) throw new Error('a bad job');
  await db.query('INSERT INTO done SELECT $1, unnest($2::int[])', [queue, numbers]);
}

await new Runner({}, { [queue]: { batch: 1000, handler } }, { concurrency: 1 }).drain();
