// Values that would be stored or read wrongly are refused before anything is sent.
'use strict';

const assert = require('node:assert/strict');
const { test } = require('node:test');
const { Producer, Retry, Runner, Snooze, Unavailable, pauseQueue } = require('../..');
const { toLog } = require('../../lib/call/log');
const { toJson } = require('../../lib/db/json');
const { messageArguments } = require('../../lib/producer');
const { sqlstate, stateForServer } = require('../../lib/rules/errors');

const runner = (options, handler = {}) =>
  new Runner({}, { q: { handler() {}, ...handler } }, options);
const schedule = (options) =>
  runner({ schedules: [{ name: 'n', cron: '0 9 * * *', queue: 'q', ...options }] });
const sent = (name, options) =>
  messageArguments(1, options).find((each) => each.name === name).value;

test('a duration needs its unit', () => {
  for (const value of [30000, 5, '30', -1, NaN]) {
    for (const make of [
      ...['timeout', 'lease', 'retryDelay', 'shutdownTimeout'].map(
        (name) => () => runner({ [name]: value }),
      ),
      () => runner({}, { timeout: value }),
      () => schedule({ catchUp: value }),
      () => new Producer({}, { timeout: value }),
      () => new Snooze(value),
      () => new Retry(value),
      () => sent('delay', { delay: value }),
      () => sent('ttl', { ttl: value }),
    ]) {
      assert.throws(make, { name: 'TypeError', message: /needs a unit/ });
    }
  }
  assert.deepEqual([sent('delay', { delay: 0 }), sent('ttl', { ttl: '30 s' })], ['0 s', '30 s']);
  assert.equal(new Unavailable(30).seconds, 30);
});

test('an unknown option is refused, with the name that was meant', () => {
  assert.throws(() => runner({ consumerGroup: 'g' }), /no option consumerGroup; write group/);
  assert.throws(() => runner({ retry_delay: '1 s' }), /write retryDelay/);
  assert.throws(() => runner({}, { batchSize: 5 }), /write batch/);
  assert.throws(() => schedule({ tz: 'Asia/Tokyo' }), /write timeZone/);
  assert.throws(() => new Unavailable(1, { only_partition: true }), /write onlyPartition/);
  assert.throws(() => new Producer({ timeout: '1 s' }), /second argument/);
  for (const hook of ['onConnect', 'verify']) {
    assert.throws(() => new Runner({ [hook]() {} }, { q() {} }), new RegExp(`hook ${hook}`));
    assert.throws(() => new Producer([{}, { [hook]() {} }]), new RegExp(`hook ${hook}`));
  }
});

test('a text without an hour may need no zone', () => {
  for (const deliverAt of ['now', '2030-01-05 UTC', '2030-01-05Z']) {
    assert.equal(sent('deliver_at', { deliverAt }), deliverAt);
  }
  for (const deliverAt of ['today', 'tomorrow']) {
    assert.throws(() => sent('deliver_at', { deliverAt }), /time zone/);
  }
});

test('a time needs its zone', () => {
  for (const deliverAt of ['2030-01-05', '2030-01-05 10:00 AM', '2030-01-05T10:00:00.5']) {
    assert.throws(() => sent('deliver_at', { deliverAt }), /time zone/);
  }
  const named = ['20300105T100000Z', '2030-01-05 10:00 US/Eastern', '2030-01-05 10:00 AM EST'];
  for (const deliverAt of [new Date(), '2030-01-05T10:00:00.5Z', '2030-01-05 10:00-05', ...named]) {
    assert.equal(sent('deliver_at', { deliverAt }), deliverAt);
  }
});

test('Temporal gives instants and durations, but no time without a zone', () => {
  const zoned = Temporal.ZonedDateTime.from('2030-01-05T10:00[America/New_York]');
  for (const deliverAt of [zoned, zoned.toInstant()]) {
    assert.deepEqual(sent('deliver_at', { deliverAt }), new Date('2030-01-05T15:00Z'));
    assert.throws(() => sent('delay', { delay: deliverAt }), /give a duration/);
  }
  for (const plain of [zoned.toPlainDateTime(), zoned.toPlainDate(), zoned.toPlainTime()]) {
    assert.throws(() => sent('deliver_at', { deliverAt: plain }), /time zone/);
    assert.throws(() => new Snooze(plain), /Temporal.Instant or ZonedDateTime/);
  }
  const delay = Temporal.Duration.from({ minutes: 1, milliseconds: 500 });
  assert.deepEqual(
    [delay, delay.negated()].flatMap((each) => [new Snooze(each).delay, new Retry(each).delay]),
    ['PT1M0.5S', '60.5 s', 'PT-1M-0.5S', '0 s'],
  );
  assert.equal(new Unavailable(delay).seconds, 60.5);
  assert.equal(new Unavailable(zoned.add({ years: 100 })).seconds, 86400);
});

test('options that are not passed by name are refused', async () => {
  await assert.rejects(pauseQueue({}, 'q', 'pop'), /options by name, in one object as argument 3/);
  assert.throws(() => new Retry('1 s', new Error('e')), /\{ cause: error \}/);
});

test('a key is no object', () => {
  for (const key of [{ id: 1 }, new Date(), [1], Buffer.from([255]), NaN]) {
    assert.throws(() => sent('partition', { partition: key }), /a string or an integer/);
    assert.throws(() => sent('dedup_id', { dedupId: key }), /a string or an integer/);
    assert.throws(() => schedule({ partition: key }), /a string or an integer/);
  }
  const keys = ['7', 7, 7n, Buffer.from('7')].map((partition) => sent('partition', { partition }));
  assert.deepEqual(keys, ['7', '7', '7', '7']);
});

test('a payload is not emptied', () => {
  const emptied = [Promise.resolve(1), new Set([1]), new Map([[1, 2]]), new ArrayBuffer(1), /a/];
  for (const value of [...emptied, NaN, Infinity, new Date(NaN), new Error('e')]) {
    assert.throws(() => toJson(value), /JSON would lose/);
    assert.throws(() => toJson({ id: 1n, list: [{ value }] }), /JSON would lose/);
  }
  class Money {
    #cents = 5;
    toJSON() {
      return this.#cents;
    }
  }
  const kept = [{}, [], null, Object.create(null), new Money(), { gap: undefined }, new Date(0)];
  assert.equal(toJson(kept), '[{},[],null,{},5,{},"1970-01-01T00:00:00.000Z"]');
});

test('the default log has stacks and causes, but no other member of an error', (t) => {
  const warn = t.mock.method(console, 'warn', () => {});
  const config = { headers: { Authorization: 'Bearer made-up' } };
  const cause = Object.assign(new Error('status 500'), { config });
  toLog()('failed:', Object.assign(new Error('no invoice', { cause }), { config }));
  const text = warn.mock.calls[0].arguments.join(' ');
  assert.match(text, /no invoice\n +at .*values\.test\.js[^]*caused by status 500\n +at /);
  assert.doesNotMatch(text, /made-up/);
});

test("the SQLSTATE is found below Sequelize's error", () => {
  const parent = Object.assign(new Error('the queue is full'), { code: '53400' });
  const error = Object.assign(new Error(parent.message), { parent });
  assert.deepEqual([sqlstate(error), stateForServer(error, true)], ['53400', '53400']);
});
