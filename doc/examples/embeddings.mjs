// The worker for embeddings.sql.
// With atomic off, the turn commits at once, and no transaction stays open during the call.
// The condition on as_of keeps the newer result if an older job finishes last. The time of the edit is in the payload,
// because a redrive gives a job a new pushed_at.
// A redirect is a failure, because a client would follow a 301 with a GET that has no body, and report a success.

import { setTimeout as sleep } from 'node:timers/promises';
import { Runner, Unavailable } from 'qlog-pg';

const STORE = `INSERT INTO embeddings VALUES ($1, $2, $3)
               ON CONFLICT (id) DO UPDATE SET vector = excluded.vector, as_of = excluded.as_of
               WHERE embeddings.as_of <= excluded.as_of`;

const runner = new Runner({}, {
  embed: {
    batch: 100,
    concurrency: 1,
    atomic: false,
    async handler({ db, jobs }) {
      const { rows } = await db.query("SELECT seconds_to_turn('embed', '1 s') AS seconds");
      await sleep(1000 * rows[0].seconds);

      const body = JSON.stringify(jobs.map(({ payload }) => payload.body));
      const request = { method: 'POST', body, signal: AbortSignal.timeout(30_000) };
      const response = await fetch(String(process.env.EMBED_URL), { ...request, redirect: 'manual' }).catch((cause) => {
        throw new Unavailable(null, { reason: String(cause.cause ?? cause), cause }); // The service cannot be reached.
      });
      if ([429, 502, 503, 504].includes(response.status)) {
        throw new Unavailable(response.headers.get('retry-after'), { reason: `HTTP ${response.status}` });
      }
      if (!response.ok) throw new Error(`HTTP ${response.status}`);

      const vectors = await response.json();
      for (const [index, { payload }] of jobs.entries()) {
        await db.query(STORE, [payload.id, JSON.stringify(vectors[index]), payload.edited]);
      }
    },
  },
});
await runner.run();
