// Actions run apart from their request, so that the page can follow them, cancel them, and always learn how they have ended.
import { setTimeout as sleep } from 'node:timers/promises';
import type { Job, Warning } from '../common/answers';
import type { Order } from '../common/requests';
import { perform, progressOf, unaccepted } from './actions';
import { Cancelled } from './database';
import type { Database } from './database';
import { isVoid } from './effect';
import { problemOf, Trouble } from './problem';
import { sql } from './sql';

const KEPT_MS = 3_600_000;
const WATCH_MS = 300;

interface Entry { job: Job; stop: AbortController; ended?: Promise<void>; pid?: number; role?: string }

/** Writes one line of JSON. Without a proxy that names the user, the database role stands for them. */
function log({ action, count }: Order, { job, role }: Entry, user?: string): void {
  const queue = 'target' in action ? action.target.filter.queue : 'queue' in action ? action.queue : null;
  console.log(JSON.stringify({
    time: new Date(), user: user ?? role ?? null, action: action.kind, queue,
    sql: job.sql, counted: count, count: job.touched, result: job.state, error: job.problem?.title,
  }));
}

export class Jobs {
  private readonly jobs = new Map<string, Entry>();

  constructor(private readonly database: Database) {}

  /** A browser or a proxy may repeat a request whose connection broke, so an order runs only once. */
  start(order: Order, user?: string): string {
    if (this.jobs.has(order.id)) return order.id;
    const job: Job = { id: order.id, state: 'running', touched: 0, sql: 'BEGIN;\n' };
    const entry: Entry = { job, stop: new AbortController() };
    entry.ended = this.run(order, entry).then(() => log(order, entry, user));
    this.jobs.set(job.id, entry);
    return job.id;
  }

  /** Returns the job when it has ended, or after a moment. */
  async watch(id: string): Promise<Job> {
    const entry = this.find(id);
    const { job } = entry;
    await Promise.race([entry.ended, sleep(WATCH_MS)]);
    const { pid } = entry;
    if (job.state !== 'running' || pid === undefined) return job;
    const progress = await this.database.transaction({}, (tx) => progressOf(tx, pid)).catch(() => 0);
    return job.state === 'running' ? { ...job, touched: progress } : job;
  }

  cancel(id: string): void {
    const { job, stop } = this.find(id);
    if (job.state === 'running') stop.abort();
  }

  /** Cancels what has not begun to commit, and waits until all is logged. */
  async endAll(): Promise<void> {
    for (const id of this.jobs.keys()) this.cancel(id);
    for (const { ended } of this.jobs.values()) await ended;
  }

  private find(id: string): Entry {
    const found = this.jobs.get(id);
    if (!found) throw new Trouble({ kind: 'missing', title: 'The console does not know this action', detail: 'It was restarted, or the request has not reached it.' });
    return found;
  }

  private async run(order: Order, entry: Entry): Promise<void> {
    const { job, stop: { signal } } = entry;
    let warnings: readonly Warning[] = [];
    try {
      await this.database.transaction({ signal, writes: true, patient: true }, async (tx) => {
        entry.pid = tx.pid;
        entry.role = tx.status.role;
        ({ warnings } = tx);

        await perform(tx, order, job);

        // A call that finds nothing to do may still have a side effect, as a resume has on a back-off.
        if (isVoid(order.action, job)) await tx.rows(sql`ROLLBACK AND CHAIN`);
        job.state = 'committing';
      });
      job.state = 'done';
      job.warnings = unaccepted(order, warnings);
      job.sql += isVoid(order.action, job) ? 'ROLLBACK;' : 'COMMIT;';
    } catch (error) {
      job.problem = error instanceof Cancelled ? undefined : problemOf(error);
      const unknown = job.state === 'committing' && job.problem?.kind === 'connection';
      job.sql += unknown ? 'COMMIT;' : 'ROLLBACK;';
      job.state = unknown ? 'unknown' : job.problem ? 'failed' : 'cancelled';
      job.touched = 0;
      job.pushed = undefined;
      job.answer = undefined;
    }
    setTimeout(() => this.jobs.delete(job.id), KEPT_MS).unref();
  }
}
