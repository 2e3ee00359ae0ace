// Defined queues and steering. The compiler fails if it accepts a line that is marked as an error.
import { Pool } from 'pg';
import { Runner, defineQueue, ensureQueue, flowOpen, jobReschedule, queueCounts } from 'qlog-pg';
import { history, jobCancel, pauseQueue, resumeQueue } from 'qlog-pg';

const db = new Pool();
const mails = defineQueue<{ to: string }>('mails', { options: { retryLimit: 5 } });
const numbers = defineQueue('numbers', { payload: (payload) => Number(payload) });

export const runner = new Runner(
  {},
  [
    mails.handler(({ payload }) => payload.to.toLowerCase(), { timeout: '1 min' }),
    numbers.batchHandler(({ jobs }) => jobs.map(({ payload }) => payload + 1), { batch: 9 }),
  ],
  {
    schedules: [mails.schedule({ name: 'news', cron: '@daily', payload: { to: 'all' } })],
    onDeath: (job, error) => console.log(job.messageId, job.payload, error),
    log: (text, error, level, fields) => console.log({ text, error, level, ...fields }),
  },
);

export async function right(): Promise<number> {
  await jobReschedule(db, mails.name, await mails.push(db, { to: 'ann' }), { delay: '1 h' });
  await numbers.pushBatch(db, [1, 2]);
  await ensureQueue(db, mails.name, mails.options);
  await ensureQueue(db, mails);
  await ensureQueue(db, mails, { group: 'billing', startAt: 'oldest', retryLimit: 3 });
  await pauseQueue(db, mails, { group: 'billing', side: 'pop' });
  await resumeQueue(db, mails, { group: 'billing' });
  await jobCancel(db, mails, 'id', { group: 'billing' });
  await jobReschedule(db, mails, 'id', { group: 'billing', delay: '1 h' });
  await queueCounts(db, mails, { group: 'billing' });
  await flowOpen(db, mails, { to: 'ann' });
  await runner.runJob(db, 'mails', 7);
  return (await queueCounts(db, mails.name)).ready;
}

export async function wrong(): Promise<void> {
  // @ts-expect-error: The payload has another type.
  await mails.push(db, { to: 7 });
  // @ts-expect-error: The follow-up has another type.
  await flowOpen(db, mails, { to: 7 });
  // @ts-expect-error: The payload lacks a member.
  await runner.runJob(db, mails, {});
  // @ts-expect-error: The parser tells the type.
  await numbers.push(db, '1');
  // @ts-expect-error: One payload has another type.
  await numbers.pushBatch(db, [1, 'two']);
  // @ts-expect-error: The payload has another type.
  mails.schedule({ name: 'news', cron: '@daily', payload: 'all' });
  // @ts-expect-error: The payload is missing.
  mails.schedule({ name: 'news', cron: '@daily' });
  // @ts-expect-error: The payload has no such member.
  mails.handler(({ payload }) => payload.subject);
  // @ts-expect-error: The handler needs more than the payload has.
  mails.handler((job: { payload: { to: string; subject: string } }) => job);
  // @ts-expect-error: The handler takes other payloads.
  numbers.batchHandler((batch: { jobs: { payload: string }[] }) => batch, { batch: 9 });
  // @ts-expect-error: The option is misspelled.
  await ensureQueue(db, 'mails', { retryLimt: 1 });
  // @ts-expect-error: A start needs a group.
  await ensureQueue(db, 'mails', { startAt: 'oldest' });
  // @ts-expect-error: Only a queue has this option.
  await ensureQueue(db, 'mails', { group: 'billing', lease: '1 h' });
  await ensureQueue(db, 'mails', { history: false });
  (await history(db, mails, { dedupId: 7, limit: 1 })).events[0].ended_at.getTime();
  (await history(db, mails, { partition: 7 })).unfinished?.[0].summary?.trim();
  // @ts-expect-error: It needs an id, a dedup id or a partition.
  await history(db, mails, { limit: 1 });
  // @ts-expect-error: The group is an option.
  await jobCancel(db, mails, 'id', 'billing');
  // @ts-expect-error: It takes one of the two.
  await jobReschedule(db, 'mails', 'id', { at: new Date(), delay: '1 h' });
  // @ts-expect-error: A dead job has no db.
  new Runner({}, [], { onDeath: (job) => job.db });
}
