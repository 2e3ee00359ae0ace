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

test('a push that qlog refuses waits', () => {
  const pushes = {
    53100: 'could not push to a queue',
    53200: 'could not commit queue work',
    53400: 'queue "mail" is full',
    55000: 'queue "mail" is paused',
  };
  for (const [code, message] of Object.entries(pushes)) {
    const refused = Object.assign(new Error(message), { code });
    const wrapped = Object.assign(new Error('query failed', { cause: refused }), { code: 'MINE' });
    for (const error of [refused, wrapped]) {
      assert.equal(answer(error), `release conflict ${code}`);
    }
    assert.equal(answer(new Error(message)), 'nack error');
  }
  assert.equal(answer(withCode('55000')), 'nack error');
  const tooLarge = Object.assign(new Error('size exceeds temp_file_limit'), { code: '53400' });
  assert.equal(answer(tooLarge), 'nack error');
});

test('a snooze keeps its delay, whatever else has happened', () => {
  const facts = { isCancelled: true, isBlameless: true };
  assert.equal(answer(new Snooze('1 h'), facts), 'release snooze 1 h');
});

test('a snooze for ever pauses its partition, in each spelling', () => {
  for (const delay of ['infinity', 'Infinity', Infinity]) {
    assert.equal(answer(new Snooze(delay)), 'release pause');
  }
});

test('a conflict is left to the server, also from below an ORM', () => {
  for (const code of ['40001', '40P01', '55P03', '53100', '53200']) {
    for (const error of [withCode(code), new Error('query failed', { cause: withCode(code) })]) {
      assert.equal(answer(error), `release conflict ${code}`);
    }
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
