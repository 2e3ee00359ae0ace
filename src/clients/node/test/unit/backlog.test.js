// Which job starts next, and which go back.
'use strict';

const assert = require('node:assert/strict');
const { test } = require('node:test');
const { Backlog, Lane } = require('../../lib/rules/backlog');
const { idsOf } = require('../../lib/rules/lease');
const { leaseOf, messagesIn, policy } = require('./support');

/** Returns the ids of each lane, in the order in which they start. */
function lanesOf(messages, itsPolicy) {
  const backlog = new Backlog();
  backlog.add(leaseOf(messages, itsPolicy), messages);
  const lanes = [];
  for (let lane = backlog.take(); lane; lane = backlog.take()) lanes.push(idsOf(lane.messages));
  assert.deepEqual(backlog.waiting, { messages: 0, bytes: 0, batches: 0 });
  return lanes.join(' ');
}

test('an ordered partition is one lane, and so is a batch', () => {
  const messages = () => messagesIn('', 'a', '', 'a', 'b');
  assert.equal(lanesOf(messages(), policy()), '1 2,4 3 5');
  assert.equal(lanesOf(messages(), policy({ ordered: 'true' })), '1,3 2,4 5');
  assert.equal(lanesOf(messages(), policy({ partition_concurrency: '2' })), '1 2 3 4 5');
  assert.equal(lanesOf(messages(), policy({}, { batch: 9 })), '1,2,3,4,5');
});

test('the oldest lease goes first', () => {
  const backlog = new Backlog();
  const [older, newer] = [leaseOf(messagesIn('', '')), leaseOf(messagesIn(''))];
  backlog.add(older, messagesIn('', ''));
  backlog.add(newer, messagesIn(''));
  for (const lease of [older, older, newer]) assert.equal(backlog.take().lease, lease);
});

test('removed lanes free their places', () => {
  const backlog = new Backlog();
  const messages = messagesIn('a', 'b', 'b');
  const lease = leaseOf(messages, policy({}, { concurrency: 2 }));
  backlog.add(lease, messages);
  assert.deepEqual([backlog.remove(() => false), lease.policy.places], [[], 0]);
  const [lane] = backlog.remove(
    () => true,
    (each) => each.messages.length === 2,
  );
  assert.deepEqual([idsOf(lane.messages), lease.policy.places], [['2', '3'], 1]);
  assert.deepEqual(backlog.waiting, { messages: 1, bytes: 300, batches: 0 });
});

test('the rest of a lane goes back if it might overtake, has expired or holds others up', () => {
  const messages = messagesIn('a', 'a');
  const lane = new Lane(leaseOf(messages), messages);
  assert.equal(lane.mustGoBack(6000, 0), false, 'its first job starts while the lease lasts');
  const first = lane.takeNext();
  assert.deepEqual([lane.mustGoBack(250, 0), lane.mustGoBack(251, 0)], [false, true]);
  assert.deepEqual([lane.mustGoBack(6000, 1), lane.mustGoBack(6001, 1)], [false, true]);
  lane.haltAfter(messagesIn(''));
  assert.equal(lane.mustGoBack(0, 1), false);
  lane.haltAfter(first);
  assert.equal(lane.mustGoBack(0, 1), true);
});

test('a first job starts after the end of its lease only if the pop is fresh', () => {
  const laneWith = (lease_ms) =>
    new Lane(leaseOf(messagesIn(''), policy({ lease_ms })), messagesIn(''));
  assert.equal(laneWith('6000').mustGoBack(6001, 1), true);
  const brief = laneWith('1');
  assert.deepEqual([brief.mustGoBack(250, 1), brief.mustGoBack(251, 1)], [false, true]);
});

test('nothing of a lost lease starts', () => {
  const lane = new Lane(leaseOf(messagesIn('')), messagesIn(''));
  lane.lease.lost = true;
  assert.equal(lane.mustGoBack(0, 1), true);
});
