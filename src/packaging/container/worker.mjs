// The example worker of compose.yaml. It finds its server through the PG* variables.
import { Runner } from 'qlog-pg';

const report = { name: 'report', cron: '* * * * *', queue: 'mail', payload: { to: 'boss@example.com' } };

function mail({ payload }) {
  if (!payload.to.includes('@')) throw new Error('bad address');
  console.log('mail to', payload.to);
}

export const runner = new Runner({}, { mail }, { timeout: '1 min', schedules: [report] });
