// Parts of a run that must get by with few connections, on a mock server.
'use strict';

const assert = require('node:assert/strict');
const { test } = require('node:test');
const { setTimeout: sleep } = require('node:timers/promises');
const { Pool } = require('../../lib/db/pool');
const { Servers } = require('../../lib/db/servers');
const { WorkerMode } = require('../../lib/legacy/mode');
const { isFull } = require('../../lib/rules/errors');
const { Answerer } = require('../../lib/run/answering');
const { Mode } = require('../../lib/run/mode');
const { Popper } = require('../../lib/run/popping');
const { Renewer } = require('../../lib/run/renewing');
const { leaseOf } = require('./support');

/** The services of a run, on a server with so much room that answers all with the same rows. */
function mockServices(mode, rows, room) {
  const servers = {
    extension: { qualify: (text) => text },
    features: {},
    trusts: () => true,
    retries: () => () => sleep(20, null, { ref: false }),
    async connect() {
      if (room-- <= 0) throw Object.assign(new Error('too many clients'), { code: '53300' });
      return { lost: false, own: async () => ({ rows }) };
    },
  };
  const settings = { queues: [{ name: 'q', handling: {} }] };
  return { settings, mode, servers, pool: new Pool(servers, 1, mode), clock: { fearedStallMs: 0 } };
}

test('a Worker holds no lease back while a handler has its connection', async () => {
  const stop = new AbortController();
  const mode = new WorkerMode({ popMax: 1 });
  const services = { ...mockServices(mode, [{}], 1), stopping: stop.signal };
  let taken;
  mode.pop = async (statements) => {
    await sleep(1100); // The options are then due.
    const answer = statements.once('pop', []);
    taken = services.pool.acquire();
    await answer;
    stop.abort();
    return { leaseId: '7', messages: [{ queue: 'q' }], bytes: 1 };
  };
  let end;
  const lease = await new Promise((accept) => {
    const slots = { accept, throughput: { ahead: 0 }, load: { freeSlots: 1, unacked: 0 } };
    end = new Popper(services, slots).loop();
  });
  services.pool.release(await taken);
  await end;
  assert.equal(lease.id, '7');
});

test('a pooler whose made-up pid is right by chance is still a pooler', async () => {
  const servers = new Servers([{}], () => {}, new AbortController().signal);
  const greeting = [{ rows: [] }, { rows: [{ pid: '41', standby: 'f' }] }];
  const pidsAtLogin = [41, 40, 41];
  servers.open = async (server) => ({
    server,
    processID: pidsAtLogin.shift(),
    own: () => greeting,
  });
  const pids = [];
  while (pidsAtLogin.length > 0) pids.push((await servers.connect()).session.pid);
  assert.deepEqual(pids, ['41', null, null]);
});

test('poolers say in words that they are full', () => {
  const texts = ['no more connections allowed (max_client_conn)', 'Max client connections reached'];
  assert.deepEqual(
    [...texts, 'no such user'].map((text) => isFull(new Error(text))),
    [true, true, false],
  );
});

test('leases are renewed although the server is full', async () => {
  const services = mockServices(new Mode(), [{ id: '7', ms: '900' }], 1);
  const answerer = new Answerer(services, {});
  const lease = leaseOf([]);
  await answerer.statements.query('', []);
  answerer.leases.add(lease);
  answerer.statements.query('an ack', []);
  await new Renewer(services, answerer).renewDue(5000);
  assert.equal(lease.lastsMs, 900);
});
