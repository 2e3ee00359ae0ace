// The worker of the shop. Start any number of these, and the first before the shop:
//   npx qlog-worker worker.mjs
//   NODE_OPTIONS='--import ./tracing.mjs' npx qlog-worker worker.mjs
import { Runner } from 'qlog-pg';
import { endings, exportRegion, finishExport, regions, sweep, sweeps } from './exports.mjs';

export const runner = new Runner(
  {},
  [
    endings.handler(finishExport),
    regions.handler(exportRegion, { timeout: '1 min', concurrency: 4, resetAttempts: true }),
    sweeps.handler(sweep),
  ],
  {
    schedules: [sweeps.schedule({ name: 'sweep', cron: '0 3 * * *', payload: { keep: '7 days' } })],
    log(text, error, level, fields) {
      console.log(JSON.stringify({ level: level ?? 'warn', text, error: `${error}`, ...fields }));
    },
    onDeath(job, error) {
      console.log(`page the team: ${job.queue}: ${error}`); // stands for a call of a pager
    },
  },
);
