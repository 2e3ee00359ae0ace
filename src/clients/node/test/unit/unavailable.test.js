// How Unavailable reads its wait, and what a run holds back after it.
'use strict';

const assert = require('node:assert/strict');
const { test } = require('node:test');
const { Snooze, Unavailable } = require('../..');
const { fullReason } = require('../../lib/rules/errors');
const { popGroups } = require('../../lib/rules/pop_size');
const { Probes } = require('../../lib/rules/probes');
const { Refusal, Refusals } = require('../../lib/rules/refusals');
const { leaseOf, messagesIn, policy } = require('./support');

const NOW = Date.UTC(2031, 10, 6, 8, 49, 7);
const DAY = 86400;

const WAITS = [
  [120, ['120', ' 120 ', Buffer.from('120'), new TextEncoder().encode('120'), ['120'], 120, 120n]],
  [120, ['2 min', 'PT2M', new Date(NOW + 120000)]],
  [0.25, ['0.25', '250 ms', 0.25]],
  [3600, ['3600', 3600, 3600]],
  [30, ['Thu, 06 Nov 2031 08:49:37 GMT', 'Thursday, 06-Nov-31 08:49:37 GMT']],
  [30, ['Thu Nov  6 08:49:37 2031', 'Thu, 06 Nov 2031 09:49:37 +0100']],
  [653, ['Thu, 06 Nov 2031 08:59:60 GMT', 'Thu Nov  6 08:59:60 2031']],
  [DAY, ['86400', '86401', '2 days', 1e30, Infinity]],
  [DAY, ['Fri, 31 Dec 9999 23:59:59 GMT', String(NOW / 1000), NOW]],
  [5, [undefined, null, '', '0', 0, -3, '-3', 'Thu, 01 Jan 1970 00:00:00 GMT', new Date(NaN)]],
  [5, [NaN, 'nan', 'inf', 'soon', 'soon 2040', '1,5h', '120, 120', "1'; --"]],
  [5, [true, Buffer.from([255]), [], Object.create(null), 'Thu, 36 Nov 2031 08:49:37 GMT']],
  [5, [`${'11d '.repeat(24)}!`, `p${'111d'.repeat(24)}!`, `${'1'.repeat(100000)}!`]],
];

test('the wait', () => {
  const [{ now }, { emitWarning }] = [Date, process];
  const warnings = [];
  process.env.TZ = 'Asia/Tokyo';
  Date.now = () => NOW;
  process.emitWarning = (text) => warnings.push(text);
  try {
    for (const [seconds, values] of WAITS) {
      assert.deepEqual(
        values.map((value) => new Unavailable(value).seconds),
        values.map(() => seconds),
      );
    }
  } finally {
    Date.now = now;
    process.emitWarning = emitWarning;
  }
  assert.equal(warnings.length, 1);
  assert.match(warnings[0], /counts as 3600 seconds; write '3600 s' or '3600 ms'/);
});

test('it is a snooze, whose reason has the cause', () => {
  const error = new Unavailable('1 min', { reason: 'HTTP 429', cause: new Error('no route') });
  assert(error instanceof Snooze);
  assert.equal(error.delay, '60.000000 s');
  assert.match(fullReason(error), /^Unavailable: HTTP 429; retry after 60 s\ncaused by .*no route/);
  assert.match(new Unavailable(null, null).stack, /^Unavailable: the service is unavailable; /);
});

/** Returns the partitions whose messages may still start after a refusal in the first ones. */
function spared(refused, onlyPartition, options) {
  const messages = messagesIn('a', 'b', '');
  const lease = leaseOf(messages, policy(options));
  const refusals = new Refusals();
  refusals.add(new Refusal({ seconds: 5, onlyPartition }, lease, messagesIn(...refused), 0));
  refusals.mark(lease);
  return messages.filter((each) => !lease.refusesAny([each])).map(({ partition }) => partition);
}

test('a refusal holds back its queue or its keys', () => {
  assert.deepEqual(spared([''], false), []);
  assert.deepEqual(spared(['a'], false), ['b', '']);
  assert.deepEqual(spared(['x', 'y', 'z'], false), []);
  assert.deepEqual(spared(['x', 'y', 'z'], true), ['a', 'b', '']);
  assert.deepEqual(spared(['a'], true), ['b', '']);
  assert.deepEqual(spared(['a', 'b'], true), ['']);
  assert.deepEqual(spared([''], true), ['a', 'b', '']);
  assert.deepEqual(spared([''], true, { ordered: 'true' }), ['a', 'b']);
});

test('three keys show an outage only without a success in between', () => {
  const [refusals, own] = [new Refusals(), policy()];
  const isOutage = (key) => {
    const messages = messagesIn(key);
    const refusal = new Refusal({ seconds: 5 }, leaseOf(messages, own), messages, 0);
    refusals.add(refusal);
    return refusal.isForQueue;
  };
  assert.deepEqual(['a', 'a', 'b'].map(isOutage), [false, false, false]);
  refusals.noteSuccess(own);
  assert.deepEqual(['c', 'd', 'e', 'c'].map(isOutage), [false, false, true, true]);
});

test('a probe follows two refusals in a row', () => {
  const [probes, own] = [new Probes(), policy({}, { concurrency: 5 })];
  const after = (method, ...values) => {
    probes[method](...values);
    return own.places;
  };
  const alone = ['noteRefusal', 'forget', 'noteRefusal', 'noteLease'];
  for (const method of alone) assert.equal(after(method, own, 0), 5);
  assert.deepEqual([after('noteRefusal', own), after('endOverdue', 9000)], [1, 1]);
  assert.deepEqual([after('noteLease', own, 0), after('endOverdue', 999)], [0, 0]);
  assert.deepEqual([after('endOverdue', 1000), after('noteRefusal', own)], [5, 1]);
  assert.deepEqual([after('noteLease', own, 0), after('forget', own)], [0, 5]);
});

test('after three refused probes, all slots try once', () => {
  const [probes, own] = [new Probes(), policy({}, { concurrency: 5 })];
  const places = Array.from({ length: 7 }, () => {
    probes.noteLease(own, 0);
    probes.noteRefusal(own);
    return own.places;
  });
  assert.deepEqual(places, [5, 1, 1, 1, 5, 5, 1]);
});

test('a probe does not shrink the pops of other queues', () => {
  const group = [policy(), policy(), policy(), policy()];
  const sizes = () => popGroups(group).map(({ length }) => length);
  assert.deepEqual(sizes(), [4]);
  group[1].probePlaces = 1;
  assert.deepEqual(sizes(), [1, 1, 2]);
});

test('pops wait for the answer, and one that overtakes it goes back', () => {
  const [refusals, messages, own] = [new Refusals(), messagesIn(''), policy()];
  const isHeldBack = (itsPolicy, poppedAt) => {
    const lease = Object.assign(leaseOf(messages, itsPolicy), { poppedAt });
    refusals.mark(lease);
    return lease.refusesAny(messages);
  };
  const refusal = new Refusal({ seconds: 5 }, leaseOf(messages, own), messages, 0);
  refusals.add(refusal);
  assert.deepEqual([refusals.delayPops(() => 999), refusals.delayPops(() => 1000)], [true, false]);
  refusal.isAnswered = true;
  assert(!refusals.delayPops(() => 0));
  assert.deepEqual(
    [isHeldBack(own, 4999), isHeldBack(own, 5000), isHeldBack(policy(), 0)],
    [true, false, false],
  );
  refusals.notePop(() => 0);
  assert(!isHeldBack(own, 0));
});
