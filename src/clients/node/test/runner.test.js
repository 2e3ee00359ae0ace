// The class Runner: what it pops, and how it answers.
'use strict';

const assert = require('node:assert/strict');
const { setTimeout: sleep } = require('node:timers/promises');
const { inspect } = require('node:util');
const { Client } = require('pg');
const { Reject, Runner, Snooze, push, pushBatch } = require('..');
const { db, direct, sql, until, newQueue, stat } = require('./support/database');
const {
  running,
  emptied,
  workOff,
  reasons,
  gate,
  range,
  runTests,
  write,
  written,
} = require('./support/running');

const never = new Promise(() => {});

/** The message is retried, and dies with this reason and without a row. */
async function fails(handler, reason, options) {
  const queue = await newQueue();
  await push(db, queue, 1);
  await running({ [queue]: handler }, { ...options }, () =>
    until(async () => (await stat(queue, 'dead + acked')) === '1'),
  );
  assert.deepEqual(
    [await stat(queue, 'acked, nacked, dead'), await written(queue)],
    ['0 2 1', []],
    String(reason),
  );
  assert.match((await reasons(queue))[0], reason);
}

/** A handler that writes numbers and runs statements, ignoring their errors. */
const script =
  (...steps) =>
  async (job) => {
    for (const step of steps) {
      if (step instanceof Error) throw step;
      await (typeof step === 'number' ? write(job, step) : job.db.query(step)).catch(() => {});
    }
  };

runTests({
  async 'the fields of a job, and a handler for each queue'(urgent) {
    const [later, batched] = [await newQueue(), await newQueue()];
    const seen = [];
    const [[before]] = await sql('SELECT now()');
    await pushBatch(db, batched, [4, 5]);
    await push(db, later, Buffer.from([0, 255]));
    const id = await push(
      db,
      urgent,
      { a: 'é' },
      { partition: 'p', dedupId: 'd', headers: { h: 1 } },
    );
    const note = (job) => seen.push(job);
    const config = { binary: true, types: { getTypeParser: () => () => 'parsed' } };
    await running(
      { [urgent]: note, [later]: note, [batched]: { batch: 9, handler: note } },
      { concurrency: 1, config },
      () => emptied(urgent, later, batched),
    );
    const { lease_id, pushed_at, ...fields } = seen[0].toJSON();
    assert.deepEqual(fields, {
      queue: urgent,
      message_id: id,
      partition: 'p',
      attempt: 1,
      payload: { a: 'é' },
      payload_bytes: null,
      headers: { h: 1 },
      priority: 0,
      dedup_id: 'd',
    });
    assert(pushed_at >= before && /^\d+$/.test(lease_id));
    assert.deepEqual(
      [seen[1].payload, seen[1].payload_bytes, seen[2].jobs.map((job) => job.payload)],
      [null, Buffer.from([0, 255]), [4, 5]],
    );
  },

  async 'the fields of a job are the same beside a guest'(queue) {
    const guests = await newQueue({ retry_delay: '0' });
    const zone = { options: '-c TimeZone=UTC+100 -c bytea_output=escape' };
    const guestMayEnd = gate();
    const seen = [];
    const handlers = {
      [guests]: () => guestMayEnd,
      [queue]: (job) => {
        seen.push({ ...job.toJSON(), lease_id: undefined });
        if (seen.length <= 2) throw new Snooze('1 h');
      },
    };
    await push(db, queue, { a: 'é\0', n: 2n ** 60n }, { dedupId: 'd', headers: { h: 1 } });
    await push(db, queue, Buffer.from([0, 255]), { partition: 'p' });
    await running({ [queue]: handlers[queue] }, {}, () =>
      until(async () => seen.length === 2 && (await stat(queue, 'leased')) === '0'),
    );
    await push(db, guests, 1);
    for (let losses = 0; losses < 2; losses++) {
      await sql(`SELECT qlog.queue_renew(lease_id, '1 ms') FROM qlog.queue_pop($1)`, guests);
      await until(async () => (await stat(guests, 'ready')) === '1');
    }
    const logged = await running(handlers, { config: direct ? zone : {} }, async () => {
      await until(async () => (await stat(guests, 'leased')) === '1');
      await sql('UPDATE qlog.qlog_messages SET visible_at = now() WHERE queue = $1', queue);
      await emptied(queue);
      guestMayEnd.open();
    });
    const byPartition = (jobs) => jobs.toSorted((a, b) => a.partition.localeCompare(b.partition));
    assert.deepEqual(byPartition(seen.slice(2)), byPartition(seen.slice(0, 2)));
    assert.match(logged.join(), /is a suspect, so other suspects and last attempts wait/);
  },

  async 'the names in camel case are no further properties'(queue) {
    let job;
    await push(db, queue, Buffer.from([1]), { dedupId: 'd', headers: { qlog_after_flow: 'f' } });
    await workOff(queue, (given) => void (job = given));
    const { messageId, payloadBytes, dedupId, pushedAt, leaseId, isLastAttempt, flowId } = job;
    assert.deepEqual(
      [messageId, payloadBytes, dedupId, pushedAt, leaseId, isLastAttempt, flowId],
      [job.message_id, Buffer.from([1]), 'd', job.pushed_at, job.lease_id, false, 'f'],
    );
    const keys = [];
    for (const key in job) keys.push(key);
    assert.doesNotMatch(`${keys} ${JSON.stringify(job)} ${inspect(job)}`, /messageId/);
    job.messageId = 'its own';
    assert.deepEqual([{ ...job }.messageId, job.message_id], ['its own', messageId]);
  },

  async 'many jobs need few connections and few leases'(queue) {
    const leases = new Set();
    const calls = [];
    await pushBatch(db, queue, range(5000));
    await running(
      {
        [queue]: (job) => {
          calls.push(job.payload);
          leases.add(job.lease_id);
        },
      },
      { concurrency: 100, config: { application_name: queue } },
      async () => {
        await emptied(queue);
        if (direct)
          assert(
            (
              await sql('SELECT count(*) FROM pg_stat_activity WHERE application_name = $1', queue)
            )[0][0] <= 4,
          );
      },
    );
    assert.deepEqual(
      [calls.sort((a, b) => a - b), await stat(queue, 'acked, nacked')],
      [range(5000), '5000 0'],
    );
    assert(leases.size < 500, `${leases.size} leases`);
  },

  async 'keys stay in order, and rows are written once'() {
    const queue = await newQueue({ retry_limit: -1, retry_delay: '0', ordered: true });
    const keys = ['', 'a', 'b', 'c', 'd'];
    const ended = keys.map(() => []);
    const failed = new Set();
    await pushBatch(db, queue, range(300), { partitions: range(300).map((n) => keys[n % 5]) });
    const handler = async (job) => {
      const n = job.payload;
      if (n % 3 > 0) await write(job);
      if (n % 7 === 0) await sleep(1);
      if (n % 11 === 0 && !failed.has(n) && failed.add(n))
        throw n % 2 ? new Error('once') : new Snooze('1 ms');
      ended[n % 5].push(n);
    };
    await running({ [queue]: handler }, { poolSize: 2 }, () =>
      workOff(queue, handler, { concurrency: 3 }),
    );
    assert.deepEqual(
      ended,
      keys.map((_, key) => range(300).filter((n) => n % 5 === key)),
    );
    assert.deepEqual(
      await written(queue),
      range(300).filter((n) => n % 3 > 0),
    );
  },

  async 'a key without order'() {
    const queue = await newQueue({ partition_concurrency: 3 });
    let started = 0;
    await pushBatch(db, queue, range(3), { partitions: ['a', 'a', 'a'] });
    return workOff(queue, () => {
      started++;
      return until(() => started === 3);
    });
  },

  async 'slow jobs spread over the workers'(queue) {
    const go = gate();
    const started = [0, 0];
    const handlers = (worker) => ({
      [queue]: () => {
        started[worker]++;
        return go;
      },
    });
    await pushBatch(db, queue, range(20));
    await running(handlers(0), { concurrency: 2 }, async () => {
      await until(() => started[0] === 2);
      await running(handlers(1), { concurrency: 3 }, async () => {
        await until(() => started[1] === 3);
        assert.equal(await stat(queue, 'popped').finally(go.open), '5');
      });
    });
  },

  async 'a hung handler holds up no other message'(queue) {
    const go = gate();
    await pushBatch(db, queue, range(400));
    let calls = 0;
    const runner = new Runner({}, { [queue]: () => ++calls === 40 && go }, { concurrency: 1 });
    const end = runner.run();
    // The counts below also hold while the fortieth message is on its way.
    await until(() => calls >= 40);
    await until(async () => (await stat(queue, 'acked, leased, nacked')) === '39 1 0');
    runner.stop();
    go.open();
    await end;
    assert.equal(await stat(queue, 'acked, leased'), '40 0');
  },

  async 'a message on its last attempt is popped only for a free slot'() {
    const queue = await newQueue({ retry_limit: 0 });
    const sizes = new Map();
    await pushBatch(db, queue, range(200));
    await workOff(
      queue,
      ({ lease_id }) => {
        sizes.set(lease_id, (sizes.get(lease_id) ?? 0) + 1);
      },
      { concurrency: 2 },
    );
    assert.deepEqual([Math.max(...sizes.values()), await stat(queue, 'popped')], [2, '200']);
  },

  async 'large payloads come in small pops'(queue) {
    const leases = new Set();
    await sql(
      `SELECT count(qlog.queue_push($1::text, to_json(repeat('x', 1000000))::text)) FROM
       generate_series(1, 12)`,
      queue,
    );
    await workOff(
      queue,
      (job) => {
        leases.add(job.lease_id);
      },
      { concurrency: 50 },
    );
    assert.equal(leases.size, 6);
  },

  async 'a batch commits once'(queue) {
    await pushBatch(db, queue, range(25));
    await workOff(queue, { batch: 10, handler: (batch) => batch.jobs.map((job) => write(job)) });
    assert.deepEqual(
      await sql('SELECT count(*), count(DISTINCT xmin::text) FROM written WHERE queue = $1', queue),
      [['25', '3']],
    );
  },

  async 'only the bad message of a batch fails'() {
    for (const key of [null, 'p']) {
      const queue = await newQueue();
      const attempts = new Set();
      await pushBatch(db, queue, [1, 2, 3, -4, 5, 'six', 7, 8, 9], {
        partitions: range(9).map(() => key),
      });
      await workOff(queue, {
        batch: 100,
        payload: (n) => BigInt(n),
        async handler({ jobs, db: client }) {
          for (const { payload, attempt } of jobs) if (payload > 0) attempts.add(attempt);
          await client.query('INSERT INTO written SELECT $1, unnest($2::int[])', [
            queue,
            jobs.map((job) => String(job.payload)),
          ]);
        },
      });
      assert.deepEqual(
        [await written(queue, key ? 'serial' : 'n'), [...attempts]],
        [[1, 2, 3, 5, 7, 8, 9], [1]],
      );
      assert.match(
        (await reasons(queue)).sort().join('|'),
        new RegExp(
          '^DatabaseError \\[23514\\]: .*written_n_check.*\\|' +
            'the payload is not valid\ncaused by SyntaxError: .*six[^|]*$',
          's',
        ),
      );
    }
  },

  async 'the halves of a batch get the payloads as they were pushed'(queue) {
    await pushBatch(
      db,
      queue,
      [1, 2, 0, 4].map((n) => ({ n })),
    );
    await workOff(queue, {
      batch: 9,
      handler: ({ jobs }) => jobs.map((job) => write(job, (job.payload.n *= 100))),
    });
    assert.deepEqual(await written(queue), [100, 200, 400]);
  },

  async 'a batch does not commit the work for a message that has left it'(queue) {
    const [id] = await pushBatch(db, queue, [1, 2]);
    let moved = false;
    await workOff(
      queue,
      {
        batch: 9,
        async handler({ jobs }) {
          if (!moved)
            await sql(
              `UPDATE qlog.qlog_messages SET visible_at = now() WHERE queue = $1 AND message_id
               = $2`,
              queue,
              id,
            );
          moved = true;
          for (const job of jobs) await write(job);
        },
      },
      { concurrency: 1 },
    );
    return assert.deepEqual(await written(queue), [1, 2]);
  },

  async 'a time limit'() {
    const queue = await newQueue({ retry_limit: 0 });
    const late = [];
    await pushBatch(db, queue, [1, 2, 3]);
    await workOff(
      queue,
      {
        timeout: '1.5 s',
        async handler(job) {
          if (job.payload === 3) return never;
          // On a slow machine, the limit may end this query already.
          await write(job).catch(() => {});
          await (
            job.payload === 1
              ? job.db.query(`SELECT pg_sleep(9999), '${queue}'`)
              : sleep(1e9, null, { signal: job.signal })
          ).catch(() => {});
          return late.push(job.signal.reason.name, await write(job).catch((error) => error.name));
        },
      },
      { timeout: '1 h' },
    );
    await until(
      async () =>
        (
          await sql(
            `SELECT FROM pg_stat_activity WHERE state = 'active' AND query LIKE 'SELECT
             pg_sleep%' || $1 || '%'`,
            queue,
          )
        ).length === 0,
    );
    await until(() => late.length === 4);
    assert.deepEqual(
      [late, await written(queue), await stat(queue, 'nacked')],
      [Array(4).fill('TimeoutError'), [], '3'],
    );
    assert.deepEqual(
      await reasons(queue),
      Array(3).fill('TimeoutError: the job has exceeded its time limit of 1500 ms'),
    );
  },

  async 'the wait for a connection is not part of the time limit'(queue) {
    const limited = await newQueue();
    const go = gate();
    let signal;
    await push(db, queue, 1);
    await running(
      {
        [queue]: async (job) => {
          await write(job);
          await push(db, limited, 1);
          await go;
        },
        [limited]: {
          timeout: '200 ms',
          handler: (job) => {
            signal = job.signal;
            return write(job);
          },
        },
      },
      { poolSize: 1 },
      async () => {
        await until(() => signal);
        await sleep(600).finally(go.open);
        assert.equal(signal.aborted, false);
      },
    );
  },

  async 'the deadline of a shutdown'() {
    const queue = await newQueue({ retry_limit: 0 });
    let started = 0;
    await pushBatch(db, queue, [1, 2, 3]);
    async function handler(job) {
      await write(job);
      started++;
      await never;
    }
    const options = { concurrency: 2, shutdownTimeout: '100 ms', log() {} };
    const worker = new Runner({}, { [queue]: handler }, options);
    const end = worker.run();
    await until(() => started === 2);
    worker.stop();
    await end;
    assert.deepEqual(
      [await stat(queue, 'ready, leased, nacked, dead'), await written(queue)],
      ['3 0 0 0', []],
    );
  },

  async 'leases are renewed, also during a shutdown'() {
    // A busy machine can hold up one renewal for longer than a short lease.
    let queue;
    for (const lease of [600, 3000, 15000]) {
      queue = await newQueue({ lease: `${lease} ms`, retry_limit: -1 });
      await pushBatch(db, queue, [1, 2]);
      await running({ [queue]: () => sleep(2 * lease) }, { shutdownTimeout: null }, () =>
        until(async () => (await stat(queue, 'popped')) !== '0'),
      );
      if ((await stat(queue, 'expired')) === '0') break;
    }
    assert.equal(await stat(queue, 'expired, leased'), '0 0');
  },

  async 'a handler that has acknowledged its message is not cancelled, unlike its neighbour'() {
    // Alone, the ack ends the lease. With a neighbour, the lease shrinks, or ends with the delete.
    const plans = [['ack'], ['ack', 'delete'], ['ack', 'delete', 'stay']];
    const play = async (plan) => {
      const queue = await newQueue();
      const aborted = {};
      await pushBatch(db, queue, plan);
      await running(
        {
          async [queue]({ payload, lease_id: lease, message_id: id, signal }) {
            if (payload === 'ack') await sql('SELECT qlog.queue_ack($1, $2)', lease, [id]);
            if (payload === 'delete') await sql('SELECT qlog.queue_delete($1, $2)', queue, [id]);
            await (payload === 'delete' ? until(() => signal.aborted) : sleep(3000));
            aborted[payload] = signal.aborted;
          },
        },
        {},
        () => until(() => Object.keys(aborted).length === plan.length),
      );
      return plan.map((payload) => aborted[payload]);
    };
    const expected = [[false], [false, true], [false, true, false]];
    return assert.deepEqual(await Promise.all(plans.map(play)), expected);
  },

  async 'a locked message holds up no other ack'(queue) {
    const locker = new Client();
    const go = gate();
    const [id] = await pushBatch(db, queue, range(6));
    await locker.connect();
    await running({ [queue]: () => go }, {}, async () => {
      await until(async () => (await stat(queue, 'leased')) === '6');
      await locker.query('BEGIN');
      await locker.query(
        `SELECT FROM ${process.env.QLOG_SCHEMA}.qlog_messages
         WHERE queue = $1 AND message_id = $2 FOR UPDATE`,
        [queue, id],
      );
      go.open();
      await push(db, queue, 7);
      await until(async () => (await stat(queue, 'acked, leased')) === '6 1');
      await locker.end();
      await emptied(queue);
    });
    return assert.equal(await stat(queue, 'acked, expired'), '7 0');
  },

  async 'null stands for an option that is not given'(queue) {
    await push(db, queue, 1);
    const handling = { handler: (job) => write(job), batch: null, payload: null };
    await workOff(queue, handling, { around: null, poolSize: null });
    assert.deepEqual(await written(queue), [1]);
  },

  async 'the hook'(queue) {
    const events = [];
    await push(db, queue, 2);
    await workOff(
      queue,
      async (job) => {
        await write(job);
        return 'result';
      },
      {
        async around(job, next) {
          await write(job, 1);
          events.push(await next());
        },
      },
    );
    assert.deepEqual([events, await written(queue, 'serial')], [['result'], [1, 2]]);
    await Promise.all([
      fails(script(1, new Error('swallowed')), /swallowed/, {
        around: (_, next) => next().catch(() => {}),
      }),
      fails(script(1, new Error('not awaited')), /not awaited/, {
        around: (_, next) => {
          next();
        },
      }),
      fails(script(1), /has not called next/, { around() {} }),
      fails(script(1), /of the hook/, {
        around: (_, next) => next().then(() => Promise.reject(new Error('of the hook'))),
      }),
      fails(() => never, /time limit/, {
        timeout: '10 ms',
        around: (_, next) => next().catch((error) => events.push(error.name)),
      }),
    ]);
    assert.deepEqual(events, ['result', 'TimeoutError', 'TimeoutError']);
  },

  async reasons(queue) {
    const cause = Object.assign(new Error('getaddrinfo failed'), { code: 'ENOTFOUND' });
    await Promise.all([
      fails(
        function callApi() {
          throw new TypeError('fetch failed', { cause });
        },
        new RegExp(
          '^TypeError: fetch failed\ncaused by \\[ENOTFOUND\\]: getaddrinfo failed\n' +
            '  at callApi .*runner\\.test\\.js',
        ),
      ),
      fails(() => {
        throw new Error('x'.repeat(5000), { cause });
      }, /^x{511}\ncaused by/),
      fails(
        () => {
          throw null;
        },
        /^null$/,
        { log: () => Promise.reject(new Error('of the logger')) },
      ),
      fails(() => {
        throw new Snooze('soon');
      }, /22007.*soon/),
    ]);
    await push(db, queue, 1);
    await workOff(queue, () => {
      throw new Reject('no');
    });
    assert.deepEqual([await reasons(queue), await stat(queue, 'popped')], [['no'], '1']);
  },

  async 'bad arguments'(queue) {
    const schedule = { name: 'n', cron: '* * * * *', queue };
    for (const [handlers, options] of [
      [{}],
      ['q'],
      [{ q: {} }],
      [{ q: { handler() {}, batch: 0 } }],
      [{ q() {} }, { timeout: 'soon' }],
      [{ q() {} }, { poolSize: 0 }],
      ...[
        [{ ...schedule, cron: '61 * * * *' }],
        [{ ...schedule, timeZone: 'Mars' }],
        [schedule, schedule],
      ].map((schedules) => [{ q() {} }, { schedules }]),
    ])
      assert.throws(() => new Runner({}, handlers, options), /TypeError|RangeError/);
    await assert.rejects(new Runner({}, { [queue]() {}, missing() {} }).run(), { code: '42704' });
    await sql("SELECT qlog.queue_set($1, 'dedup_window', '0')", queue);
    await assert.rejects(
      new Runner({}, { [queue]() {} }, { schedules: [schedule] }).run(),
      /dedup_window/,
    );
  },

  async 'query_timeout limits the queries of handlers, but no pop'(queue) {
    const logged = [];
    let failure;
    const handler = async ({ db }) => {
      failure = await db.query('SELECT pg_sleep(0.6)').catch((error) => error.message);
    };
    const log = (text) => logged.push(text);
    const runner = new Runner({ query_timeout: 300 }, { [queue]: handler }, { log });
    const running = runner.run();
    await sleep(1500);
    assert.deepEqual(logged, []);
    await push(db, queue, 1);
    await until(() => failure);
    runner.stop();
    await running;
    assert.equal(failure, 'Query read timeout');
  },

  async 'the back-off may be long, and has the jitter of its queue'() {
    const queue = await newQueue({ retry_jitter: 50 });
    const waits = `SELECT extract(epoch FROM visible_at - now()) / 3600
      FROM qlog.qlog_messages WHERE queue = $1 AND state = 'retrying' ORDER BY 1`;
    const hours = async () => (await sql(waits, queue)).flat().map(Number);
    await pushBatch(db, queue, Array(40).fill(1));
    await running(
      {
        [queue]() {
          throw new Error('planned');
        },
      },
      { retryDelay: '1 day' },
      () => until(async () => (await hours()).length === 40),
    );
    const [first, ...rest] = await hours();
    assert.ok(
      first > 11 && first < 18 && rest.at(-1) > 18 && rest.at(-1) <= 24,
      `${first} to ${rest.at(-1)}`,
    );
    return undefined;
  },

  async 'the name of a queue may need quotes'(queue) {
    const odd = `${queue} qlog.a qlog_jobs.b '\\ $1 $& é`;
    await push(db, odd, 1);
    await running({ [odd]: (job) => write(job), [queue]: { batch: 2, handler() {} } }, {}, () =>
      until(async () => (await stat(odd, 'acked, waiting')) === '1 1'),
    );
    assert.deepEqual(await written(odd), [1]);
  },

  async 'a handler has no more slots than its runner'() {
    assert.throws(
      () => new Runner({}, { q: { handler() {}, concurrency: 11 } }),
      /concurrency of queue 'q'.* to 10/,
    );
  },
});
