// The recipe of doc/operations/monitoring.md, with Sentry's SDK. The events stay in this process.
'use strict';

const assert = require('node:assert/strict');
const Sentry = require('@sentry/node');

const events = [];
Sentry.init({
  dsn: 'http://key@localhost/1',
  sendClientReports: false,
  transport: () => ({ send: async () => ({}), flush: async () => true }),
  beforeSend(event) {
    events.push(event);
    return null;
  },
});

const { qlog, db, until } = require('./support/database');
const { running, runTests } = require('./support/running');

runTests({
  async "a death has its exception, and no other job's user"(queue) {
    function handle({ payload }) {
      if (payload === 'ann') {
        Sentry.setUser({ id: 'ann' });
        Sentry.setTag('plan', 'gold');
      }
      Sentry.captureMessage(payload);
      if (payload === 'dies') throw new RangeError('vat');
    }
    const options = {
      concurrency: 1,
      around: (job, next) => Sentry.withIsolationScope(() => next()),
      onDeath: (job, error) => Sentry.captureException(error, { tags: { queue: job.queue } }),
    };
    await qlog.ensureQueue(db, queue, { retryLimit: 0 });
    await qlog.pushBatch(db, queue, ['ann', 'dies']);
    await running({ [queue]: handle }, options, () => until(() => events.length === 3));

    const summaries = events.map(({ message, user, tags }) => [message, user?.id, tags?.plan]);
    assert.deepEqual(summaries.map(String).sort(), [',,', 'ann,ann,gold', 'dies,,']);
    const death = events.find(({ message }) => message === undefined);
    const [exception] = death.exception.values;
    assert.deepEqual([exception.type, death.tags.queue], ['RangeError', queue]);
    assert.equal(exception.stacktrace.frames.at(-1).function, 'handle');
  },
});
