// A long job that starts child jobs, and waits until all have ended. It needs the extension qlog_jobs.
//
// A step of the parent opens a flow whose members are the children. When all have ended, even as dead letters,
// the flow pushes its follow-up job, which sends the parent an event.

import pg from 'pg';
import { Reject, Runner, flowMembers, flowOpen, jobSend, push } from 'qlog-pg';

const pool = new pg.Pool();
await push(pool, 'albums', ['a.jpg', 'b.txt']);
await pool.end();

await new Runner({}, {
  async albums({ db, payload, messageId, step, waitFor }) {
    const flow = await step('start', async () => {
      const flow = await flowOpen(db, 'resized', messageId, { onFailure: 'continue' });
      for (const photo of payload) await push(db, 'photos', photo, { flow });
      return flow;
    });
    await waitFor('children');
    // A finished flow is kept for a day by default. If the parent sleeps or waits again, read the members in a step.
    console.log(...(await flowMembers(db, flow)).map((child) => child.state).sort()); // => dead done
  },
  photos: { create: true, handler({ payload }) {
    if (!payload.endsWith('.jpg')) throw new Reject('not a photo');
  } },
  resized: { create: true, handler: ({ db, payload }) => jobSend(db, 'albums', payload, 'children') },
}).drain();
