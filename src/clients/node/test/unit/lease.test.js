// When a lease is renewed, and what a run assumes about a queue.
'use strict';

const assert = require('node:assert/strict');
const { test } = require('node:test');
const { Clock } = require('../../lib/call/time_limits');
const { Policy } = require('../../lib/rules/lease');
const { leaseOf, policy } = require('./support');

const dueAt = (lease, time, stallMs = 0) =>
  assert.deepEqual(
    [time - 1, time].map((now) => lease.needsRenewal(now, stallMs)),
    [false, true],
  );

test('a renewal is due after a third of the time', () => {
  const lease = leaseOf([]);
  dueAt(lease, 2000);
  lease.noteFailedRenewal(2100);
  dueAt(lease, 3100);
  lease.noteRenewal(3100, 900);
  dueAt(lease, 3400);
  lease.doubt();
  dueAt(lease, 0);
  lease.lost = true;
  assert.equal(lease.needsRenewal(1e9, 0), false);
});

test('a stall of the event loop stretches a lease, up to ten times', () => {
  const lease = leaseOf([]);
  assert.deepEqual(
    [0, 3000, 3750, 1e6].map((ms) => lease.stretchedMs(ms)),
    [0, 0, 7500, 60000],
  );
  dueAt(lease, 1000, 3750);
});

test('a stall counts for each busy slot, but for ten at most', () => {
  const feared = [1, 4, 60].map((slots) => {
    const clock = new Clock();
    const now = clock.read(0);
    for (let slot = 0; slot < slots; slot++) clock.enter(now);
    clock.read(300);
    return clock.fearedStallMs;
  });
  assert.deepEqual(feared, [300, 1200, 3000]);
});

test('until the options are read, all is ordered and no attempt is the last', () => {
  const facts = (each) => [each.orders(''), each.orders('a'), each.isLast(3), each.isLast(4)];
  assert.deepEqual(facts(new Policy('q', {})), [true, true, false, false]);
  assert.deepEqual(facts(policy()), [false, true, false, true]);
});
