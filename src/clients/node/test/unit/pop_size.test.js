// How much a run pops, and from which queues.
'use strict';

const assert = require('node:assert/strict');
const { test } = require('node:test');
const { BusyQueues, Throughput, popGroups, popSize, roomFor } = require('../../lib/rules/pop_size');
const { policy } = require('./support');

function wanted({ waiting, ...load }, policies = [policy()]) {
  waiting = { messages: 0, bytes: 0, batches: 0, ...waiting };
  return roomFor({ ahead: 0, freeSlots: 0, unacked: 0, ...load, waiting }, policies);
}

test('slow jobs are popped for free slots only', () => {
  assert.deepEqual([wanted({}), wanted({ freeSlots: 3 })], [0, 3]);
});

test('quick jobs are popped ahead, in steps, while there is room', () => {
  assert.equal(wanted({ ahead: 100 }), 50);
  assert.equal(wanted({ ahead: 100, waiting: { messages: 50 } }), 50);
  for (const waiting of [{ messages: 51 }, { bytes: 8 << 20 }, { batches: 1 }]) {
    assert.equal(wanted({ ahead: 100, freeSlots: 1, waiting }), 1);
  }
  assert.equal(wanted({ ahead: 2000, freeSlots: 5000 }), 1000);
});

test('nothing is popped ahead if a queue has no retries', () => {
  assert.equal(wanted({ ahead: 100, freeSlots: 2 }, [policy(), policy({ retry_limit: '0' })]), 2);
  assert.equal(wanted({ ahead: 100, freeSlots: 2 }, [policy({ retry_limit: '-1' })]), 50);
});

test('nothing is popped while the acks lag', () => {
  for (const policies of [[policy()], [policy({ retry_limit: '0' })]]) {
    const at = (unacked) => wanted({ freeSlots: 3, unacked }, policies);
    assert.deepEqual([at(4000), at(4001)], [3, 0]);
  }
});

test('the throughput counts the quick calls of two horizons', () => {
  const throughput = new Throughput(0);
  for (const ms of [1, 50, 900]) throughput.count(ms);
  assert.equal(throughput.ahead, 0);
  for (let i = 0; i < 99; i++) throughput.count(1);
  assert.equal(throughput.ahead, 100);
  throughput.tick(120);
  assert.equal(throughput.ahead, 50, 'a late tick scales the count down');
  throughput.tick(170);
  assert.equal(throughput.ahead, 0);
});

test('the size of a pop', () => {
  assert.equal(popSize([policy({}, { batch: 500 })], 3), 500);
  assert.equal(popSize([policy({}, { concurrency: 2 })], 30), 2);
  assert.deepEqual(
    [0, 3, 30].map((count) => popSize([policy()], count)),
    [1, 3, 30],
  );
});

test('only neighbours with the same size share a pop', () => {
  const handlings = [
    {},
    {},
    { batch: 5 },
    { batch: 5 },
    { concurrency: 1 },
    { concurrency: 1 },
    {},
  ];
  const groups = popGroups(handlings.map((handling) => policy({}, handling)));
  assert.deepEqual(
    groups.map(({ length }) => length),
    [2, 2, 1, 1, 1],
  );
});

test('quiet neighbours share a pop of the smallest size, and busy ones have their own', () => {
  const handlings = [{}, { concurrency: 3 }, {}, { concurrency: 2 }, {}, {}, { batch: 500 }, {}];
  const policies = handlings.map((handling) => policy({}, handling));
  const busy = new BusyQueues();
  const pops = (groups = popGroups(policies)) =>
    busy.joinQuiet(groups).map((group) => `${group.length} of size ${popSize(group, 10)}`);
  const quiet = ['6 of size 2', '1 of size 500', '1 of size 10'];
  assert.deepEqual(pops(), quiet);
  busy.notePop(policies.slice(0, 6), policies[4], 0);
  assert.deepEqual(pops(), ['4 of size 2', '2 of size 10', '1 of size 500', '1 of size 10']);
  busy.notePop(policies.slice(4, 6), undefined, 0);
  assert.deepEqual(pops(), quiet);
  assert.equal(pops(popGroups(policies.slice(0, 4))).length, 4, 'a few pops stay apart');
});

test('quiet queues rest after a look that finds nothing new', () => {
  const [policies, busy] = [Array.from({ length: 1001 }, () => policy()), new BusyQueues()];
  const sizesOfRounds = (now) => Array.from(busy.rounds(policies, now), ({ length }) => length);
  busy.notePop(policies, policies[1000], 0);
  assert.deepEqual(sizesOfRounds(0), [1001]);
  busy.notePop(policies, policies[1000], 0);
  assert.deepEqual(sizesOfRounds(99), [1, 1001]);
  busy.notePop(policies, policies[1000], 1000);
  assert.deepEqual(sizesOfRounds(1101), [1001]);
  busy.notePop(policies, policies[1000], 2000);
  busy.notePop(policies, policies[500], 2000);
  assert.deepEqual(sizesOfRounds(2000), [1001]);
  busy.notePop(policies, policies[0], 3000);
  assert.deepEqual(sizesOfRounds(3000), [32, 1001], 'a short list follows a pop without a miss');
});

test('a slow queue does not shrink the pops of others', () => {
  const policies = [true, true, false, true].map((isQuick) => Object.assign(policy(), { isQuick }));
  const sizes = (slowMax) =>
    popGroups(policies, slowMax).map((group) => popSize(group, 50, slowMax));
  assert.deepEqual([sizes(Infinity), sizes(2)], [[50], [50, 2, 50]]);
});
