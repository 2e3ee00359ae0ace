// What applications derive from the package's types.
import { Pool } from 'pg';
import * as qlog from 'qlog-pg';

declare const db: Pool;
declare const job: qlog.Job<number>;
declare const batch: qlog.Batch<number>;
declare const status: qlog.Status;
const numbers = qlog.defineQueue<number>('numbers');

// These know only names.
export const push: typeof qlog.push = async (_, queue) => queue.trim();
export const pushBatch: typeof qlog.pushBatch = async (_, queue, all) => all.map(() => queue);
export const flowOpen: typeof qlog.flowOpen = async (_, queue) => queue.trim();
export const jobStatus: typeof qlog.jobStatus = async (_, queue) => ({ ...status, error: queue });
export const jobWait: typeof qlog.jobWait = async (_, queue) => ({ ...status, error: queue });
export const typed: typeof qlog.pushBatch = async (_, queue: string, all: readonly unknown[]) =>
  all.map(() => queue);
export function lowerCase(...[client, queue, payload]: Parameters<typeof qlog.push>) {
  return qlog.push(client, queue.toLowerCase(), payload);
}

// These also take defined queues.
export const named: typeof qlog.push = async (_, queue) =>
  typeof queue === 'string' ? queue : queue.name;
lowerCase(db, numbers, 1);
qlog.push.bind(null, db)(numbers, 1);
// @ts-expect-error: The payload has another type.
qlog.push(db, numbers, 'one');
// @ts-expect-error: The queue and the payload are swapped.
qlog.push(db, { to: 'ann' }, 'mails');
// @ts-expect-error: It is no queue.
qlog.jobStatus(db, 7, 'id');

// A test calls these handlers with what it has made, and their bodies have the exact types.
const handlers: Record<string, qlog.QueueHandler<number>> = {
  steps: async ({ step, payload }) => (await step('a', () => [payload])).map((n) => n.toFixed()),
  exact: (each: qlog.RunnerJob<number>) => each.messageId,
  plain: (each: qlog.Job<number>) => each.payload,
  passed: { handler: (each) => ((exact: qlog.RunnerJob<number>) => exact)(each) },
  batches: { batch: 9, handler: ({ jobs }) => jobs.map((each) => each.messageId) },
  // @ts-expect-error: The payload has no such member.
  wrong: (each) => each.payload.subject,
  // @ts-expect-error: The handler takes other payloads.
  other: (each: qlog.Job<string>) => each.payload,
};
for (const each of Object.values(handlers)) {
  if (typeof each === 'function') each(job);
  else if (each.batch === undefined) each.handler(job);
  else each.handler(batch);
}
export const runner = new qlog.Runner({}, handlers);

// A whole job that a test has made may lack waitForAny and its priority.
declare const ofRelease: Omit<qlog.RunnerJob<number>, 'waitForAny' | 'priority'>;
export const whole: qlog.RunnerJob<number> = ofRelease;
export const plain: qlog.Job<number> = ofRelease;
// @ts-expect-error: In a runner's job, the priority is known to be a number.
export const exact = (each: qlog.LongJob) => each.priority.trim();
export const kind: 'sleep' | 'event' | null | undefined = status.wait_kind;
