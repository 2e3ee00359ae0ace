// Which jobs are suspects, and the turns of guests and last attempts. The test sets the clock.
'use strict';

const assert = require('node:assert/strict');
const { test } = require('node:test');
const { Guests, isSuspect, mustRunAlone } = require('../../lib/rules/guests');

/** Holds a suspect up once a second, and returns the seconds in which last attempts are barred. */
function barred(guests, from, to, lastAttempts) {
  const seconds = Array.from({ length: to - from }, (_, index) => from + index);
  return seconds.filter((second) => {
    guests.noteHeldUp(1000 * second, lastAttempts);
    return guests.barsLastAttempts(1000 * second);
  });
}

test('two expiries make a guest, and four or a last attempt a job that runs alone', () => {
  const kinds = (isLast) =>
    [0, 1, 2, 3, 4].map((n) => isSuspect(n, isLast) && (mustRunAlone(n, isLast) ? 'A' : 'G'));
  assert.deepEqual(kinds(false), [false, false, 'G', 'G', 'A']);
  assert.deepEqual(kinds(true), [false, 'A', 'A', 'A', 'A']);
});

test('a long last attempt causes one bar, and its end a longer one', () => {
  const guests = new Guests();
  assert.deepEqual(barred(guests, 0, 100, ['long']), [0, 1, 2, 3, 4]);
  assert.equal(barred(guests, 100, 290, ['next']).length, 190);
  assert.equal(guests.barsLastAttempts(309_000), false);
});

test('a bar ends if its suspect does not come again', () => {
  const guests = new Guests();
  barred(guests, 0, 100, ['long']);
  barred(guests, 100, 101, ['next']);
  assert.deepEqual(
    [119e3, 120e3].map((now) => guests.barsLastAttempts(now)),
    [true, false],
  );
});

test('after a guest, the last attempts get as much time', () => {
  const guests = new Guests();
  let isRunning = true;
  guests.noteStart(0, () => isRunning);
  assert.deepEqual(
    [0, 700, 60e3].map((now) => guests.passMs(now)),
    [50, 700, 10000],
  );
  assert.equal(guests.barsLastAttempts(60e3), true);
  isRunning = false;
  assert.equal(guests.hasGuest(60e3), false);
  assert.deepEqual(barred(guests, 60, 130, ['other']), [120, 121, 122, 123, 124]);
});
