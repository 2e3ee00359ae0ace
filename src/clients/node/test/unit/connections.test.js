// Parts of a run that must get by with few connections, on a mock server.
'use strict';

const assert = require('node:assert/strict');
const { test } = require('node:test');
const { setTimeout: sleep } = require('node:timers/promises');
const { Pool } = require('../../lib/db/pool');
const { Servers } = require('../../lib/db/servers');
const { isFull } = require('../../lib/rules/errors');
const { Answerer } = require('../../lib/run/answering');
const { Renewer } = require('../../lib/run/renewing');
const { leaseOf } = require('./support');

/** The services of a run, on a server with so much room that answers all with the same rows. */
function mockServices(rows, room) {
  const servers = {
    extension: { qualify: (text) => text },
    trusts: () => true,
    retries: () => () => sleep(20, null, { ref: false }),
    async connect() {
      if (room-- <= 0) throw Object.assign(new Error('too many clients'), { code: '53300' });
      return { lost: false, own: async () => ({ rows }) };
    },
  };
  const settings = { queues: [{ name: 'q', handling: {} }] };
  return { settings, servers, pool: new Pool(servers, 1), clock: { fearedStallMs: 0 } };
}

test('a pooler whose made-up pid is right by chance is still a pooler', async () => {
  const servers = new Servers([{}], () => {}, new AbortController().signal);
  const greeting = [{ rows: [] }, { rows: [{ pid: '41', standby: 'f', outdated: null }] }];
  const pidsAtLogin = [41, 40, 41];
  servers.open = async (server) => ({
    server,
    backendKey: { processID: pidsAtLogin.shift() },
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
  const services = mockServices([{ id: '7', ms: '900' }], 1);
  const answerer = new Answerer(services, {});
  const lease = leaseOf([]);
  await answerer.statements.query('', []);
  answerer.leases.add(lease);
  answerer.statements.query('an ack', []);
  await new Renewer(services, answerer).renewDue(5000);
  assert.equal(lease.lastsMs, 900);
});

test('on a full server, the handlers give up a connection for the renewals', async () => {
  const { servers, pool } = mockServices([], 0);
  let room = 2;
  servers.trusts = ({ lost }) => !lost;
  servers.connect = async () => {
    if (room === 0) throw Object.assign(new Error('too many clients'), { code: '53300' });
    room--;
    return { lost: false, close: () => room++ };
  };
  const borrowed = await pool.acquire();
  const own = await pool.ownPool.acquire();
  Object.assign(own, { lost: true, close() {} }); // Another client takes its place.
  pool.ownPool.release(own);
  const next = pool.ownPool.acquire();
  while (!pool.ownPool.isStarved) await sleep(5);
  pool.release(borrowed);
  assert.deepEqual([(await next).lost, pool.ownPool.isStarved, pool.size], [false, false, 0]);
});
