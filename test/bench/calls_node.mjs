// The Node.js client of calls.py.
//
// calls_node.mjs PUSH PAYLOAD [SECONDS]   pushes once or for so long, and prints the pushes a second.
// calls_node.mjs JOB QUEUE                runs until SIGTERM. Each handler prints a line, and waits for one.
// calls_node.mjs JOBS QUEUE               runs until SIGTERM, with many more slots than connections.
import { once } from 'node:events';
import pg from 'pg';
import { Runner, push } from 'qlog-pg';

const OPTIONS = {
  push: {},
  'push with a key': { partition: 7 },
  'push with a delay': { delay: '1 h' },
  'push with a dedup id': { dedupId: 'UNIQUE' },
  'push with headers': { headers: { tenant: 7 } },
  'push with on_duplicate': { dedupId: 'UNIQUE', onDuplicate: 'ignore' },
};

async function pushAll(name, text, seconds = 0) {
  const payload = JSON.parse(text);
  const db = new pg.Client();
  const insert = () => db.query('INSERT INTO jobs (payload) VALUES ($1) RETURNING id', [JSON.stringify(payload)]);
  const rate = async (ms) => {
    const began = performance.now();
    let count = 0;
    for (; count === 0 || performance.now() < began + ms; count++) await (name === 'INSERT' ? insert() : push(db, 'q', payload, OPTIONS[name]));
    return (1000 * count) / (performance.now() - began);
  };
  await db.connect();
  await rate((1000 * seconds) / 3);
  console.log(await rate(1000 * seconds));
  await db.end();
}

function work(name, queue) {
  const handler = async (job) => {
    console.log('started');
    await once(process.stdin, 'data');
    if (name === 'job with a row') await job.db.query('INSERT INTO done VALUES ($1)', [1]);
    if (name === 'job with a prepared row') await job.db.query({ name: 'row', text: 'INSERT INTO done VALUES ($1)' }, [1]);
    if (name === 'job with a step') await job.step('one', () => 1);
    return 1;
  };
  return new Runner({}, { [queue]: { handler, outcomes: name === 'job with an outcome' } }).run();
}

function workInManySlots(_name, queue) {
  return new Runner({}, { [queue]: (job) => job.db.query('INSERT INTO done VALUES (1)') }, { concurrency: 200, poolSize: 2 }).run();
}

await ({ jobs: workInManySlots, job: work }[process.argv[2].split(' ')[0]] ?? pushAll)(...process.argv.slice(2));
