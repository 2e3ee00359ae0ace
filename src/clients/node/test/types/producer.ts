// What the package's types must accept and refuse.
// test/lint/checkers.sh compiles this, and nothing runs it.
import { Client, Pool } from 'pg';
import {
  type Job,
  Producer,
  Reject,
  Runner,
  Retry,
  Snooze,
  Unavailable,
  assertPushed,
  push,
  pushBatch,
} from '../..';

export async function use(client: Client, pool: Pool): Promise<string[]> {
  const worker = new Runner(
    [{ host: 'a' }, 'postgresql://b'],
    {
      async mail({ db, payload, lease_id }: Job<{ id: number }>) {
        await push(db, 'next', payload.id, {
          partition: payload.id,
          dedupId: lease_id,
          onDuplicate: 'replace',
        });
        if (payload.id === 0) throw new Unavailable(null, { onlyPartition: true, reason: '429' });
        if (payload.id === 1) throw new Retry('1 h', { cause: new Error('503') });
        if (payload.id === 2) throw new Retry(Temporal.Duration.from({ hours: 1 }));
        // @ts-expect-error: An instant is no duration.
        if (payload.id === 3) throw new Retry(Temporal.Now.instant());
        // @ts-expect-error: the payload has no such member
        throw payload.name ? new Reject('no') : new Snooze('1 h');
      },
    },
    { concurrency: 4, retryDelay: '5 s' },
  );
  await worker.run();

  // @ts-expect-error: a duration needs a unit
  await push(pool, 'mail', {}, { delay: 5000 });
  await assertPushed(await pool.connect(), 'mail', {
    partition: (name) => name.startsWith('a'),
    count: 1,
  });
  const producer = new Producer([{ host: 'a' }], { maxBytes: 1000, lockTimeout: null });
  await push(client, 'mail', await producer.push('mail', 1, { dedupId: 1 }), { prepare: true });
  // @ts-expect-error: a Producer cannot push into a flow
  await producer.push('mail', 1, { flow: 'f' });
  await producer.close();
  return pushBatch(client, 'mail', [1, 2], { dedupIds: ['a', null] });
}
