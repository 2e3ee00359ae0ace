// The worker for webhooks.sql. It disables a receiver that answers 410, or has failed for three days.
// With atomic off, its note of a failure commits although the job does not end.
// A redirect is a failure, because a client would follow a 301 with a GET that has no body, and report a success.

import { Runner, Snooze, Unavailable } from 'qlog-pg';

const FAILED = `UPDATE receivers SET failing_since = coalesce(failing_since, now()), error = $1
                WHERE id = $2 RETURNING failing_since < now() - interval '3 days' AS is_dead`;
const WORKS = 'UPDATE receivers SET failing_since = NULL, error = NULL WHERE id = $1 AND error IS NOT NULL';

const runner = new Runner({}, {
  webhooks: {
    atomic: false,
    async handler({ db, partition, payload, message_id }) {
      const { rows: [{ url }] } = await db.query('SELECT url FROM receivers WHERE id = $1', [partition]);
      const headers = { 'Content-Type': 'application/json', 'Webhook-Id': message_id };
      const request = { method: 'POST', headers, body: JSON.stringify(payload), signal: AbortSignal.timeout(10_000) };
      let response;
      try {
        response = await fetch(url, { ...request, redirect: 'manual' });
        await response.body?.cancel();
        if (!response.ok) throw new Error(`HTTP ${response.status}`);
      } catch (error) {
        const reason = String((error instanceof Error && error.cause) || error);
        const { rows: [{ is_dead }] } = await db.query(FAILED, [reason, partition]);
        if (is_dead || response?.status === 410) throw new Snooze('infinity');
        throw new Unavailable(response?.headers.get('retry-after'), { onlyPartition: true, reason });
      }
      await db.query(WORKS, [partition]);
    },
  },
});
await runner.run();
