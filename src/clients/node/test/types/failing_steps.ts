// Steps with retries, and waitForAny.
import { Pool } from 'pg';
import { LongJob, Runner, StepFailed, defineQueue, jobHistory } from 'qlog-pg';

async function order({ step, waitForAny }: LongJob<number>) {
  try {
    await step('ship', () => 1, { retries: 5, backoff: '1 s', backoffMax: '1 min' });
  } catch (error) {
    if (error instanceof StepFailed) return `${error.step} ${error.errorClass} ${error.tries}`;
    throw error;
  }
  const sure: 'a' | 'b' = (await waitForAny(['a', 'b'])).name;
  // @ts-expect-error: After the timeout, the name is null.
  const unsure: string = (await waitForAny(['c'], { timeout: '1 h' })).name;
  return sure + unsure;
}

const options = { stepRetries: 3, outcomes: true, keepSteps: true };
export const runner = new Runner<{ orders: number; inline: number }>(
  {},
  {
    orders: { handler: order, ...options },
    // @ts-expect-error: The events are an array.
    inline: (job) => job.waitForAny('a'),
  },
);
defineQueue<number>('orders').handler(order, options);
runner.drain({ skipWaits: true, replay: true });
jobHistory(new Pool(), 'orders', 'id').then(([{ state, tries }]) => state === 'failed' && tries);
