// When a runner pops while its handlers cannot connect. The test sets the clock.
'use strict';

const assert = require('node:assert/strict');
const { test } = require('node:test');
const clock = require('../../lib/time/clock');

// The other modules take these functions when they are loaded.
let nowMs = 0;
clock.monotonicMs = () => nowMs;
clock.sleep = async (ms) => {
  nowMs += ms;
};

const { Servers } = require('../../lib/db/servers');
const { Popper } = require('../../lib/run/popping');

const stopping = {
  get aborted() {
    return nowMs >= 200_000;
  },
};

/** Runs for 200 seconds. A pop takes a quarter of a second, and its job cannot connect. */
async function run({ shutdownBeginsAt = 0, shutdownEndsAt, loginMs = 0 }) {
  const isShuttingDown = () => nowMs >= shutdownBeginsAt && nowMs < shutdownEndsAt;
  const times = { pops: [], probes: [] };
  const servers = new Servers([{}], () => {}, stopping);
  servers.connections.add({ server: 0, session: {} });
  servers.open = async () => {
    times.probes.push(nowMs);
    await clock.sleep(loginMs);
    if (isShuttingDown()) throw Object.assign(new Error('shutting down'), { code: '57P03' });
    return { close() {} };
  };
  const popper = new Popper({ servers, stopping, pool: {}, settings: { queues: [] } }, {});
  popper.statements.once = async (sql) => (sql.includes('qlog_queues') ? [] : [{ wait: 1000 }]);
  popper.wanted = () => 1;
  popper.popOrWait = async () => {
    times.pops.push(nowMs);
    await clock.sleep(250);
    servers.mayBeShuttingDown = true;
    servers.heardOfShutdown = isShuttingDown();
  };
  nowMs = 0;
  await popper.loop();
  return times;
}

test('pops pause from the first refusal to the end of a shutdown', async () => {
  const [first, second] = (await run({ shutdownEndsAt: 180_000 })).pops;
  assert.equal(first, 0);
  assert.ok(second >= 180_000 && second < 185_000, `the second pop is at ${second} ms`);
});

test('a stop ends the pause', async () => {
  assert.deepEqual((await run({ shutdownEndsAt: 3_600_000 })).pops, [0]);
  assert.ok(nowMs < 205_000, `the loop ends at ${nowMs} ms`);
});

test('refusals of another server cost no pop, and at most a probe a second', async () => {
  const { pops, probes } = await run({ shutdownEndsAt: 0 });
  assert.equal(pops.length, 800);
  assert.ok(probes.length > 100 && probes.length <= 200, `there are ${probes.length} probes`);
});

test('logins that hang leave the time to the pops', async () => {
  const { pops, probes } = await run({ shutdownEndsAt: 0, loginMs: 5000 });
  assert.deepEqual([probes.length, pops.length], [2, 760]);
});

test('a slow probe does not hide a later shutdown', async () => {
  const { pops } = await run({ shutdownBeginsAt: 10_000, shutdownEndsAt: Infinity, loginMs: 5000 });
  assert.equal(pops.at(-1), 9750);
});
