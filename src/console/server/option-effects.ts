// Warns of the values of options with which a queue refuses or loses messages.
import type { Queue, Warning } from '../common/answers';
import type { Transaction } from './database';
import { sql } from './sql';

type Options = Queue['options'];

/** The units in which the server prints a duration. */
const SECONDS: Record<string, number> = { us: 1e-6, ms: 1e-3, s: 1, day: 86400, days: 86400 };

function secondsOf(value: Options[string] | undefined): number {
  const [amount, unit = 's'] = String(value ?? 0).split(' ');
  return Number(amount) * (SECONDS[unit] ?? NaN);
}

async function ofMaxBytes(tx: Transaction, queue: string, limit: Options[string] | undefined): Promise<string | false> {
  if (typeof limit !== 'number') return false;
  if (limit === 0) return 'Every push will fail.';
  const { live_bytes } = await tx.row<Pick<Queue, 'live_bytes'>>(sql`SELECT live_bytes FROM ${tx.qlog}.qlog_stat_queues WHERE queue = ${queue}`);
  return live_bytes >= limit && 'The queue holds that much already, so pushes will fail until it has shrunk.';
}

/** `names` are the options that change, and `before` and `after` all of them as the server stores them. */
export async function ofOptions(tx: Transaction, queue: string, names: string[], before: Options, after: Options): Promise<Warning[]> {
  const effects: Record<string, string | false> = {
    max_bytes: names.includes('max_bytes') && await ofMaxBytes(tx, queue, after.max_bytes),
    dead_letters: after.dead_letters === false && 'A job that fails its last attempt will be dropped for good.',
    dedup_window: 'dedup_window' in after && secondsOf(after.dedup_window) === 0 && 'A push with a known dedup id will no longer count as a duplicate.',
    replication: after.replication === 'none' && 'Messages will not reach the standbys, so a failover loses them.',
    consumed_retention: secondsOf(after.consumed_retention) < secondsOf(before.consumed_retention) && 'Finished messages that are older than this will be removed.',
  };
  return Object.entries(effects).flatMap(([name, text]) => (text && names.includes(name) ? { code: name, text } : []));
}
