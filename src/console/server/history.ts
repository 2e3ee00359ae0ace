// Reads the history for the plots. A time of which nothing is known becomes a gap, and never a zero.
import type { QueueSample, Rates, Sample, ServerSample, Trend } from '../common/answers';
import type { Transaction } from './database';
import { Sql, sql } from './sql';

/** qlog_stat_history has only this many queues in each period. */
const BUSIEST = 100;
const TREND_PERIODS = 60;

/** The end of a period and its length come from two clocks, which are not read at once. */
const SKEW_SECONDS = 2;

const UNKNOWN = { depth: null, dead: null, pushed: null, acked: null, failed: null, wait_p50: null, wait_p99: null, oldest_age: null };
const IDLE = { ...UNKNOWN, depth: 0, dead: 0, pushed: 0, acked: 0, failed: 0 };

interface Clock { now: number; period: number }

function clock(tx: Transaction): Promise<Clock> {
  return tx.row(sql`
    SELECT extract(epoch FROM now()) AS now, coalesce(extract(epoch FROM current_setting('qlog.history_interval', true)::interval), 0) AS period`);
}

/**
 * The periods in which the history has left out no queue, so that one without a row was idle and empty.
 * Only pg_monitor learns of these, because the busiest queues may be those of other roles and databases.
 */
function wholePeriods({ qlog, status }: Transaction, since: number): Sql {
  if (!status.monitor) return sql`(SELECT now() AS at, interval '0' AS period WHERE false)`;
  return sql`(SELECT at, period FROM ${qlog}.qlog_stat_log_history WHERE at > to_timestamp(${since}) AND active_queues <= ${BUSIEST})`;
}

/** Puts a sample without figures into each stretch that no period covers. The newest period may have ended a while ago. */
function withGaps<Figure extends string>(
  rows: (Sample<Figure> & { period: number })[], unknown: Record<Figure, null>, { now, period }: Clock,
): Sample<Figure>[] {
  return rows.flatMap((row, i) => {
    const next = rows[i + 1];
    const isBeforeGap = next ? next.at - next.period - row.at > Math.min(next.period / 2, SKEW_SECONDS) : now - row.at > 2 * Math.max(period, row.period);
    return isBeforeGap ? [row, { ...unknown, at: next ? next.at - next.period : now }] : [row];
  });
}

/** The depth of each queue in the last periods, and its rates in the very last. */
export async function trends(tx: Transaction): Promise<Trend[]> {
  const { now, period } = await clock(tx);
  if (period === 0) return [];
  const since = now - TREND_PERIODS * period;
  const age = sql`floor((${now} - date_part('epoch', at)) / ${period})::int`;
  const rows = await tx.rows<Rates & { queue: string; ages: number[]; depths: number[]; recent: boolean }>(sql`
    SELECT queue, array_agg(age) AS ages, array_agg(depth::float8) AS depths, bool_or(age = 0) AS recent,
      coalesce(avg(pushed / seconds) FILTER (WHERE age = 0), 0) AS pushed, coalesce(avg(acked / seconds) FILTER (WHERE age = 0), 0) AS acked,
      coalesce(avg((nacked + expired) / seconds) FILTER (WHERE age = 0), 0) AS failed
    FROM (SELECT *, nullif(date_part('epoch', period), 0) AS seconds, ${age} AS age
      FROM ${tx.qlog}.qlog_stat_history WHERE at > to_timestamp(${since})) AS h
    GROUP BY queue`);

  // A period that has ended since the first statement has no rows there.
  const whole = await tx.rows<{ age: number }>(sql`SELECT ${age} AS age FROM ${wholePeriods(tx, since)} AS p WHERE at <= now()`);

  return rows.map(({ queue, ages, depths, recent, ...rates }) => {
    const byAge = new Map([...whole.map((each) => [each.age, 0] as const), ...ages.map((each, i) => [each, depths[i]] as const)]);

    // Samples come a little late, so one empty step between two others is no gap.
    const depthAt = (step: number): number | null => byAge.get(step) ?? (step === 0 || byAge.has(step - 1) ? byAge.get(step + 1) : null) ?? null;
    return { queue, depths: Array.from({ length: TREND_PERIODS }, (_, i) => depthAt(TREND_PERIODS - 1 - i)), rates: recent ? rates : null };
  });
}

export async function ofQueue(tx: Transaction, name: string, seconds: number): Promise<QueueSample[]> {
  const time = await clock(tx);
  const since = time.now - seconds;
  const rows = await tx.rows<QueueSample & { period: number }>(sql`
    SELECT date_part('epoch', at) AS at, period, depth, dead, pushed / seconds AS pushed, acked / seconds AS acked,
      (nacked + expired) / seconds AS failed, wait_p50, wait_p99, oldest_age
    FROM (SELECT *, nullif(date_part('epoch', period), 0) AS seconds FROM ${tx.qlog}.qlog_stat_history WHERE queue = ${name} AND at > to_timestamp(${since})) AS own
    FULL JOIN ${wholePeriods(tx, since)} AS whole USING (at, period) WHERE at <= now() ORDER BY 1`);
  return withGaps<keyof typeof UNKNOWN>(rows.map((row) => (row.depth === null ? { ...row, ...IDLE } : row)), UNKNOWN, time);
}

export async function ofServer(tx: Transaction): Promise<ServerSample[]> {
  const rows = await tx.rows<ServerSample & { period: number }>(sql`
    SELECT date_part('epoch', at) AS at, period, bytes / nullif(date_part('epoch', period), 0) AS bytes, sync_p50, sync_p99, disk_free
    FROM ${tx.qlog}.qlog_stat_log_history ORDER BY 1`);
  return withGaps(rows, { bytes: null, sync_p50: null, sync_p99: null, disk_free: null }, await clock(tx));
}
