// Which queue is served next.
'use strict';

const assert = require('node:assert/strict');
const { test } = require('node:test');
const { inRotation, slowPopMax } = require('../../lib/rules/rotation');
const { policy } = require('./support');

function order(queues) {
  const policies = Object.entries(queues).map(([name, state]) =>
    Object.assign(policy(), { name }, state),
  );
  return inRotation(policies)
    .map(({ name }) => name)
    .join('');
}

test('fewest running first, then served longest ago, then as listed', () => {
  const served = (servedAt, lanes) => ({ servedAt, lanes, runningLanes: lanes });
  assert.equal(
    order({ a: served(1, 2), b: served(3, 1), c: served(2, 1), d: served(4, 0), e: {}, f: {} }),
    'efdcba',
  );
});

test('waiting lanes count unless their queue is quick', () => {
  const slow = { isQuick: false, runningLanes: 1, lanes: 3 };
  assert.equal(order({ s: slow, q: { isQuick: true, runningLanes: 2, lanes: 50 } }), 'qs');
});

test('while queues compete, a slow one gets half of the free slots', () => {
  const busy = (...kinds) => new Set(kinds.map((isQuick) => ({ isQuick })));
  assert.deepEqual(
    [0, 3, 9].map((free) => slowPopMax(busy(true), free)),
    [1, 2, 5],
  );
  assert.equal(slowPopMax(busy(false, false), 9), 5);
  assert.equal(slowPopMax(busy(false), 9), Infinity);
});
