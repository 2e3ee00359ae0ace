// Tells the last ticks that were acknowledged from those that may have been cancelled.
// qlog_last_ticks calls a tick done once no group has it, and the server does not store why a message has left.
// But it counts the messages that leave a queue without an ack, and a tick may have an outcome.
import type { Checked, Tick } from '../common/answers';
import type { Transaction } from './database';
import { doneInAllGroups } from './outcomes';
import { Sql, sql } from './sql';

/** The messages that have left a queue without an ack, as counted `at` that time. */
interface Reading { queue: string; created_at: Date; removed: number; lost_failure: boolean; at: Date }

/** The server's counters have no times, so this remembers since when each has stood still. */
export class Removals {
  private readonly first = new Map<string, Reading>();

  /** Takes note of a reading, and returns the time after which the queue has surely lost no message. */
  noneAfter(reading: Reading): number {
    const { queue, created_at, removed } = reading;
    if (removed === 0) return -Infinity;
    const earlier = this.first.get(queue);
    if (earlier?.removed === removed && earlier.created_at.getTime() === created_at.getTime()) return earlier.at.getTime();
    this.first.set(queue, reading);
    return reading.at.getTime();
  }
}

function readings({ qlog }: Transaction, queues: string[]): Sql {
  // Replacements are left out, because no push replaces a tick.
  // No counter has the dead letters that were deleted. One has gone if the last delivery has failed, and nothing of it is left.
  const named = sql`queue = ANY (${queues}::text[])`;
  return sql`
    SELECT queue, created_at, dropped + removed_unread + by_purge + by_delete + by_cancel AS removed, clock_timestamp() AS at,
      depth + dead = 0 AND queue IN (SELECT queue FROM ${qlog}.qlog_stat_consumer_groups WHERE ${named} AND failures > 0) AS lost_failure
    FROM ${qlog}.qlog_stat_queues JOIN ${qlog}.qlog_queues USING (queue) JOIN ${qlog}.qlog_stat_removals USING (queue)
    WHERE ${named}`;
}

/** The schedules must have been read first, so that the counters include whatever has removed one of their ticks. A tick may be pushed `earlyMs` before its time. */
export async function checkTicks<Row extends Tick>(
  tx: Transaction, removals: Removals, schedules: Row[], earlyMs = 0,
): Promise<Checked<Row>[]> {
  if (schedules.length === 0) return [];
  const rows = await tx.rows<Reading>(readings(tx, schedules.map((schedule) => schedule.queue)));
  const safeAfter = new Map(rows.map((row) => [row.queue, Math.max(removals.noneAfter(row), row.lost_failure ? Infinity : -Infinity)]));

  const suspects = schedules.filter(({ queue, tick_state, last_at }) =>
    tick_state === 'done' && new Date(last_at ?? 0).getTime() - earlyMs <= (safeAfter.get(queue) ?? Infinity));
  const proven = await doneInAllGroups(tx, suspects.flatMap((schedule) => schedule.last_message_id ?? []));
  const doubted = suspects.filter(({ queue, last_message_id }) => !proven.some((row) => row.queue === queue && row.message_id === last_message_id));
  return schedules.map((schedule) => ({ ...schedule, tick_in_doubt: doubted.includes(schedule) }));
}
