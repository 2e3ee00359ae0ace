// The worker for tour.sql. Run it in the source tree:
//
//   $ npm install --no-save --install-links pg ./src/clients/node
//   $ node doc/examples/tour.mjs

import { Runner } from 'qlog-pg';

const report = { name: 'report', cron: '* * * * *', queue: 'mail', payload: { to: 'boss@example.com' } };
const runner = new Runner({}, {
  mail({ payload }) {
    if (!payload.to.includes('@')) throw new Error('bad address');
    console.log('mail to', payload.to);
  },
}, { schedules: [report] });
runner.stopOnSignals();
await runner.run();
