// Workers whose connections fall silent, or only seem to.
'use strict';

const assert = require('node:assert/strict');
const { spawn } = require('node:child_process');
const { once } = require('node:events');
const net = require('node:net');
const { setTimeout: sleep } = require('node:timers/promises');
const {
  PACKAGE,
  qlog: { Runner, push },
  db,
  direct,
  sql,
  until,
  newQueue,
  stat,
} = require('./support/database');
const {
  running,
  emptied,
  workOff,
  reasons,
  cursor,
  gate,
  runTests,
  write,
  written,
} = require('./support/running');

/**
 * Runs an action with a relay to the server. After cut(), the relay passes nothing on its
 * connections, but keeps them open.
 */
async function relayed(action) {
  const sockets = [];
  let deaf = false;
  const server = net
    .createServer({ allowHalfOpen: true }, (near) => {
      sockets.push(near.on('error', () => {}));
      if (deaf) return;
      const far = net
        .connect(`${process.env.PGHOST}/.s.PGSQL.${process.env.PGPORT}`)
        .on('error', () => {});
      sockets.push(far);
      near.pipe(far).pipe(near);
    })
    .listen(0, '127.0.0.1');
  await once(server, 'listening');
  const cut = ({ forEver }) => {
    deaf = forEver;
    for (const socket of sockets) socket.unpipe();
  };
  try {
    await action({ host: '127.0.0.1', port: server.address().port }, cut);
  } finally {
    server.close();
    for (const socket of sockets) socket.destroy();
  }
}

// A pop whose answer is lost holds its messages for the lease.
const shortLeases = () => newQueue({ lease: '3 s', retry_limit: -1, retry_delay: '0' });

const CANCEL_READY = `
  WITH gone AS (DELETE FROM qlog.qlog_messages WHERE queue = $1 AND state = 'ready' RETURNING 1)
  SELECT count(*) FROM gone`;

/**
 * Runs an action beside a runner in a child process, and returns the payloads that have started.
 * The job 'stop' suspends that process, and 'new' ends it.
 */
async function stoppable(queue, action) {
  const program = `
    const { Runner } = require(${JSON.stringify(PACKAGE)});
    const runner = new Runner({}, { '${queue}'({ payload }) {
      require('node:fs').writeSync(1, payload + ' ');
      if (payload === 'stop') process.kill(process.pid, 'SIGSTOP');
      if (payload === 'new') runner.stop();
    } }, { concurrency: 2, log() {} });
    runner.run();`;
  const child = spawn(process.execPath, ['-e', program], { stdio: ['ignore', 'pipe', 'inherit'] });
  const closed = once(child, 'close');
  let started = '';
  child.stdout.on('data', (data) => (started += data));
  try {
    await action(child);
    await closed;
  } finally {
    child.kill('SIGKILL');
  }
  return started;
}

/** Finishes so many messages as another worker would, once their lease has ended. */
const takeOver = (queue, count) =>
  until(async () => {
    await sql('SELECT FROM qlog.queue_pop($1::text, 2, auto_ack => true)', queue);
    return (await stat(queue, 'acked')) === String(count);
  });

runTests(
  {
    'a worker leaves a silent host': () =>
      relayed(async (relay, cut) => {
        const queue = await shortLeases();
        const action = async () => {
          await push(db, queue, 1);
          await emptied(queue);
          cut({ forEver: true });
          await push(db, queue, 2);
          await emptied(queue);
        };
        await running({ [queue]: (job) => write(job) }, { config: [relay, {}] }, action);
        assert.deepEqual(await written(queue), [1, 2]);
      }),

    'a worker stops although its host is silent': () =>
      relayed(async (relay, cut) => {
        const queue = await shortLeases();
        const worker = new Runner(relay, { [queue]() {} }, { log() {} });
        const end = worker.run();
        await until(async () => (await stat(queue, 'waiting')) === '1');
        cut({ forEver: true });
        worker.stop();
        await end;
        assert.equal(await stat(queue, 'popped'), '0');
      }),

    'a handler on a silent connection runs again': () =>
      relayed(async (relay, cut) => {
        const queue = await shortLeases();
        let calls = 0;
        await push(db, queue, 1);
        await workOff(
          queue,
          async (job) => {
            await write(job);
            if (++calls === 1) cut({ forEver: false });
            await write(job, 2);
          },
          { config: relay },
        );
        assert.deepEqual(
          [await written(queue), await stat(queue, 'nacked'), calls > 1],
          [[1, 2], '0', true],
        );
      }),

    'a handler runs again after keepalives have failed': () =>
      relayed(async (relay, cut) => {
        const queue = await shortLeases();
        let calls = 0;
        await push(db, queue, 1);
        await workOff(
          queue,
          async (job) => {
            await write(job);
            if (++calls > 1) return;
            cut({ forEver: false });

            // Node.js cannot make the kernel lose packets, so the sockets get the error that would
            // follow.
            const sockets = process
              ._getActiveHandles()
              .filter((socket) => socket.remotePort === relay.port);
            await Promise.all(
              sockets.map((socket) =>
                once(
                  socket.destroy(Object.assign(new Error('read ETIMEDOUT'), { code: 'ETIMEDOUT' })),
                  'error',
                ),
              ),
            );
          },
          { config: relay },
        );
        assert.deepEqual(
          [await written(queue), await stat(queue, 'nacked'), calls > 1],
          [[1], '0', true],
        );
      }),

    'an ack outlives its silent connection': () =>
      relayed(async (relay, cut) => {
        const queue = await newQueue();
        const [started, handled] = [gate(), gate()];
        await push(db, queue, 1);
        await running(
          {
            [queue]: () => {
              started.open();
              return handled;
            },
          },
          { config: relay, concurrency: 1 },
          async () => {
            await started;
            cut({ forEver: false });
            handled.open();
            await emptied(queue);
          },
        );
        assert.equal(await stat(queue, 'popped, acked'), '1 1');
      }),

    async 'a process that has stood still starts no job that another worker has run'() {
      const queue = await shortLeases();
      for (const payload of ['stop', 'taken']) await push(db, queue, payload);
      const started = await stoppable(queue, async (child) => {
        await until(async () => (await stat(queue, 'popped')) === '2');
        await takeOver(queue, 2);
        await push(db, queue, 'new');
        child.kill('SIGCONT');
      });
      assert.equal(started, 'stop new ');
    },

    async 'nor a job whose pop it reads only then'() {
      const queue = await shortLeases();
      const waits = async () => (await stat(queue, 'waiting')) === '1';
      const started = await stoppable(queue, async (child) => {
        // The wait of a pop may end just before the signal. Then the job stays ready.
        await until(async () => {
          child.kill('SIGCONT');
          await until(waits);
          child.kill('SIGSTOP');
          await push(db, queue, 'taken');
          await sleep(500);
          const [[missed]] = await sql(CANCEL_READY, queue);
          return missed === '0';
        });
        await takeOver(queue, 1);
        await sleep(500); // The lease is as short as the longest pop that a runner trusts.
        await push(db, queue, 'new');
        child.kill('SIGCONT');
      });
      assert.equal(started, 'new ');
    },

    async 'a slow statement is left alone'(queue) {
      await sql(`CREATE TABLE slow (n int);
      CREATE FUNCTION dawdle() RETURNS trigger LANGUAGE plpgsql
        AS 'BEGIN PERFORM pg_sleep(4.5); RETURN NULL; END';
      CREATE CONSTRAINT TRIGGER dawdle AFTER INSERT ON slow
        INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION dawdle()`);
      await push(db, queue, 'SELECT pg_sleep(4.5)');
      await push(db, queue, 'INSERT INTO slow VALUES (1)');
      await workOff(queue, (job) => job.db.query(job.payload));
      assert.equal(await stat(queue, 'popped, acked'), '2 2');
    },

    async 'a query behind an open cursor uses up an attempt'() {
      if (!direct) return 'skipped'; // A pooler hides what the handler's session is doing.
      const queue = await newQueue({ retry_limit: 0 });
      await push(db, queue, 1);
      await workOff(queue, (job) => {
        job.db.query(cursor());
        return write(job);
      });
      return assert.match((await reasons(queue))[0], /behind an open cursor/);
    },
  },
  7,
);
