// Which answer an error gets, and how long a retry waits.
'use strict';

const assert = require('node:assert/strict');
const { test } = require('node:test');
const { answerFor, halves, isWorthHalving } = require('../../lib/rules/answers');
const backoff = require('../../lib/rules/backoff');
const { Blameless, Reject, Snooze, TimeoutError } = require('../../lib/rules/errors');

const withCode = (code) => Object.assign(new Error('failed'), { code });

function answer(error, facts = {}) {
  const failure = {
    error,
    isCancelled: false,
    isBlameless: false,
    serverConflicts: true,
    ...facts,
  };
  return Object.values(answerFor(failure)).join(' ');
}

test('an ordinary failure costs an attempt', () => {
  for (const error of [new Error(), new TimeoutError(), withCode('23505'), 'text', undefined]) {
    assert.equal(answer(error), 'nack error');
  }
  assert.equal(answer(new Reject('no')), 'reject error');
});

test('a job that is not to blame is released', () => {
  assert.equal(answer(new Blameless()), 'release blameless');
  assert.equal(answer(new Reject('no'), { isBlameless: true }), 'release blameless');
  assert.equal(answer(new Error(), { isCancelled: true, isBlameless: true }), 'release cancelled');
});

test('a push to a paused queue costs no attempt', () => {
  const paused = Object.assign(new Error('queue "mail" is paused'), { code: '55000' });
  assert.equal(answer(paused), 'release conflict');
  assert.equal(answer(new Error('query failed', { cause: paused })), 'release conflict');
  assert.equal(answer(withCode('55000')), 'nack error');
});

test('a snooze keeps its delay, whatever else has happened', () => {
  const facts = { isCancelled: true, isBlameless: true };
  assert.equal(answer(new Snooze('1 h'), facts), 'release snooze 1 h');
});

test('a conflict is left to the server, also from below an ORM', () => {
  const wrapped = new Error('query failed', { cause: withCode('40P01') });
  for (const error of [wrapped, ...['40001', '55P03', '53400'].map(withCode)]) {
    assert.equal(answer(error), 'release conflict');
    assert.equal(answer(error, { serverConflicts: false }), 'nack error');
  }
});

test('a batch is halved until three messages in a row have failed', () => {
  assert.deepEqual(halves([1, 2, 3]), [[1], [2, 3]]);
  assert.deepEqual([2, 3].map(isWorthHalving), [true, false]);
});

test('each attempt has its own count of put-offs, and the oldest are forgotten', () => {
  const putOffs = new backoff.PutOffs();
  const [a, b] = ['a', 'b'].map((id) => ({ message_id: id, attempt: 1 }));
  putOffs.add([a, b]);
  putOffs.add([a]);
  assert.deepEqual(
    [[a, b], [b], [{ ...a, attempt: 2 }]].map((list) => putOffs.most(list)),
    [2, 1, 0],
  );
  putOffs.add(Array.from({ length: 9999 }, (_, id) => ({ message_id: id, attempt: 1 })));
  assert.deepEqual([putOffs.most([a]), putOffs.most([b])], [2, 0]);
  putOffs.forget(a);
  assert.equal(putOffs.most([a]), 0);
});

test('pauses double up to their limits', () => {
  const series = (pause) => [1, 2, 5, 9].map(pause);
  assert.deepEqual(
    series((n) => backoff.outageDelayMs(1000, n)),
    [2000, 4000, 32000, 32000],
  );
  assert.deepEqual(
    series((n) => backoff.retryPauseMs(n, 0)),
    [100, 200, 1600, 1600],
  );
  assert.deepEqual(
    series((n) => backoff.retryPauseMs(n, 0.5)),
    [150, 300, 2400, 2400],
  );
  assert.deepEqual(
    series((n) => backoff.answerPauseMs(n)),
    [50, 100, 800, 1000],
  );
});
