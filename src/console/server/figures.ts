// Reads the views about queues and about the server.
import { PAGE_ROWS, SHORT_PAGE_ROWS, SUMMARY_ROWS } from '../common/answers';
import type { Duties, Finding, Group, Health, Keys, Lease, Queue, QueueSummary, Rates, Reads, Resources } from '../common/answers';
import type { Transaction } from './database';
import { looksIn } from './messages';
import { hasHistory } from './past';
import { noSuchQueue } from './problem';
import { paged, sql } from './sql';
import { hasLiveHolder, namedLeases, needsWorker } from './work';
import type { Sql } from './sql';

const RATE_WINDOW_MS = 15_000;
const RATE_MEMORY_MS = 120_000;

/** Gives current rates from the counters of earlier requests, since the history has only whole periods of the busiest queues. */
export class Meter {
  private readonly readings = new Map<string, (Rates & { at: number })[]>();

  rates(queue: string, counters: Rates): Rates | null {
    const at = performance.now();

    // Counters that have fallen belong to another queue of this name, or to the time before a crash.
    const earlier = (this.readings.get(queue) ?? [])
      .filter((old) => at - old.at < RATE_MEMORY_MS && old.pushed <= counters.pushed && old.acked <= counters.acked && old.failed <= counters.failed);
    while (earlier[1] && at - earlier[1].at >= RATE_WINDOW_MS) earlier.shift();
    this.readings.set(queue, [...earlier, { at, ...counters }]);

    const [first] = earlier;
    if (!first || at - first.at < 1000) return null;
    const rate = (name: keyof Rates): number => 1000 * (counters[name] - first[name]) / (at - first.at);
    return { pushed: rate('pushed'), acked: rate('acked'), failed: rate('failed') };
  }

  keepOnly(queues: Set<string>): void {
    for (const queue of this.readings.keys()) if (!queues.has(queue)) this.readings.delete(queue);
  }
}

export async function queues(tx: Transaction, meter: Meter): Promise<QueueSummary[]> {
  const rows = await tx.rows<Omit<QueueSummary, 'rates'> & Rates>(sql`
    SELECT queue, depth, leased, delayed, dead, paused, coalesce(paused_groups, 0) AS paused_groups, coalesce(oldest, oldest_ready_age) AS oldest,
      pushed, acked, nacked + expired AS failed
    FROM ${tx.qlog}.qlog_stat_queues JOIN ${tx.qlog}.qlog_queues USING (queue)
    LEFT JOIN (SELECT queue, max(oldest_unacked_age) AS oldest, count(*) FILTER (WHERE group_paused) AS paused_groups
      FROM ${tx.qlog}.qlog_stat_consumer_groups GROUP BY queue) AS g USING (queue)`);
  meter.keepOnly(new Set(rows.map((row) => row.queue)));
  return rows.map(({ pushed, acked, failed, ...row }) => ({ ...row, rates: meter.rates(row.queue, { pushed, acked, failed }) }));
}

export async function queue(tx: Transaction, meter: Meter, name: string): Promise<Queue> {
  const { qlog } = tx;
  const [row] = await tx.rows<Omit<Queue, 'rates' | 'groups' | 'paused_groups' | 'has_history' | 'may'> & Rates & Record<'look' | 'reads_all' | 'push' | 'pop' | 'manage', boolean>>(sql`
    SELECT queue, depth, ready, blocked, leased, delayed, dead, live_bytes, oldest_ready_age AS oldest, pushed, acked, nacked + expired AS failed,
      paused, partitions, owner::text, options, pg_has_role('pg_read_all_data', 'USAGE') AS reads_all, ${qlog}.has_queue_privilege(queue, 'push') AS push,
      ${qlog}.has_queue_privilege(queue, 'pop') AS pop, ${qlog}.has_queue_privilege(queue, 'manage') AS manage, ${looksIn(tx)} AS look
    FROM ${qlog}.qlog_stat_queues JOIN ${qlog}.qlog_queues USING (queue) WHERE queue = ${name}`);
  if (!row) throw noSuchQueue(name, tx.status.role);
  const groups = await tx.rows<Group>(sql`
    SELECT consumer_group, lag, ready, blocked, leased, waiters, failures, oldest_unacked_age, last_pop, last_poll,
      group_paused AS paused, effective_options AS options,
      coalesce((SELECT group_options FROM ${qlog}.qlog_queues WHERE queue = ${name}) -> consumer_group, '{}') AS own_options
    FROM ${qlog}.qlog_stat_consumer_groups WHERE queue = ${name} ORDER BY consumer_group`);

  const { pushed, acked, failed, look, reads_all, push, pop, manage, ...figures } = row;
  const ages = groups.flatMap((group) => group.oldest_unacked_age ?? []);
  const writable = tx.status.read_only === null;
  return {
    ...figures,
    groups,
    paused_groups: groups.filter((group) => group.paused).length,
    oldest: ages.length > 0 ? Math.max(...ages) : row.oldest,
    rates: meter.rates(name, { pushed, acked, failed }),
    has_history: hasHistory(tx),
    may: { look, read: pop || reads_all, push: push && writable, pop: pop && writable, manage: manage && writable },
  };
}

/** More rows for the findings, of the flows that cannot end without help. They include those that qlog_health calls copied_flows_held. */
function heldFlows({ jobs, seesHeldFlows }: Transaction): Sql {
  if (!jobs || !seesHeldFlows) return sql``;
  return sql`UNION ALL
    SELECT 'warning', 'flow_held', queue, NULL,
      format('%s held, because %s.', CASE flows WHEN 1 THEN '1 flow is' ELSE flows || ' flows are' END,
        CASE cause WHEN 'member' THEN 'a member has failed' WHEN 'follow-up' THEN 'this queue refuses the follow-up' ELSE 'this database is a copy' END),
      'The list of flows says what holds each. Mend that, or call flow_continue() or flow_cancel().'
    FROM ${jobs}.job_held_flows WHERE NOT EXISTS (SELECT FROM found WHERE finding = 'server_down')`;
}

/** Of the finding `whole`, all rows are listed. */
export async function health(tx: Transaction, name?: string, whole?: string): Promise<Health> {
  const { qlog } = tx;
  const ofQueue = name === undefined ? sql`true` : sql`queue = ${name}`;

  // qlog_health waits five minutes before it misses a consumer. A worker that is alive asks every few seconds.
  // A group whose handler is held has its own finding, and needs no other worker.
  // Within a severity, the most dead letters or the longest backlog come first.
  const findings = await tx.rows<Finding>(sql`
    WITH found AS (SELECT severity, finding, queue, consumer_group, detail, hint FROM ${qlog}.qlog_health WHERE ${ofQueue} AND finding <> 'copied_flows_held'),
    groups AS (SELECT queue, consumer_group, lag, ready, blocked, leased, waiters, watched_since, last_poll FROM ${qlog}.qlog_stat_consumer_groups
      WHERE ${ofQueue} AND NOT EXISTS (SELECT FROM found WHERE finding = 'server_down'))
    SELECT f.* FROM (TABLE found UNION ALL
      SELECT 'warning', 'no_worker', queue, consumer_group, format('No worker asks for its messages, of which %s.%s',
          CASE ready WHEN 0 THEN blocked || CASE blocked WHEN 1 THEN ' is' ELSE ' are' END || ' blocked' WHEN 1 THEN '1 is ready' ELSE ready || ' are ready' END,
          CASE WHEN leased > 0 THEN ' The sessions that took its leases have ended.' END),
        'Start a worker, or check the names of its queue and group.'
      FROM groups AS g WHERE CASE WHEN waiters = 0 AND watched_since IS NOT NULL AND coalesce(last_poll < now() - interval '30 s', true) AND NOT ${hasLiveHolder(tx)}
          THEN ${needsWorker(tx)} END
        AND (queue, consumer_group) NOT IN (SELECT queue, consumer_group FROM found
          WHERE finding IN ('no_consumer', 'handler_held')) ${heldFlows(tx)}) AS f
    LEFT JOIN groups USING (queue, consumer_group) WHERE ${ofQueue}
    ORDER BY array_position('{critical,warning}'::text[], severity), queue IS NOT NULL,
      CASE WHEN starts_with(finding, 'dead_letters') THEN substring(detail FROM '^[0-9]+')::bigint END DESC NULLS LAST, lag DESC NULLS LAST, queue`);
  const kinds = new Map<string, Health['kinds'][number]>();
  const worst = new Map<string, Health['queues'][number]>();

  for (const row of findings) {
    const { severity, finding, queue } = row;
    const key = `${severity} ${finding}`;
    const kind = kinds.get(key) ?? { first: [], count: 0 };
    kinds.set(key, kind);
    if (kind.count++ < SHORT_PAGE_ROWS || finding === whole) kind.first.push(row);
    if (queue !== null && !worst.has(queue)) worst.set(queue, { queue, severity, finding });
  }
  return { kinds: [...kinds.values()], queues: [...worst.values()] };
}

/** Those of the keys that are paused in every group. */
async function pausedAmong(tx: Transaction, name: string, partitions: string[]): Promise<string[]> {
  const rows = await tx.unlessDenied(() => tx.rows<{ partition: string }>(sql`
    SELECT partition FROM ${tx.qlog}.qlog_messages WHERE queue = ${name} AND state = 'paused' AND partition = ANY (${partitions}::text[]) GROUP BY partition
    HAVING count(DISTINCT consumer_group) = (SELECT count(*) FROM ${tx.qlog}.qlog_stat_consumer_groups WHERE queue = ${name})`));
  return rows?.map((row) => row.partition) ?? [];
}

export async function keys(tx: Transaction, name: string, skipBusiest?: string, skipBlocked?: string): Promise<Keys> {
  const busiest = await tx.rows<Omit<Keys['busiest'][number], 'is_paused'>>(sql`
    SELECT partition, ready + blocked AS waiting, last_push, count(*) OVER () AS total FROM ${tx.qlog}.qlog_stat_partitions
    WHERE queue = ${name} AND next_position > 0 ORDER BY waiting DESC, last_push DESC NULLS LAST, partition ${paged(SHORT_PAGE_ROWS, skipBusiest)}`);
  const paused = await pausedAmong(tx, name, busiest.map((row) => row.partition).filter(Boolean));
  return {
    busiest: busiest.map((row) => ({ ...row, is_paused: paused.includes(row.partition) })),
    blocked: await tx.rows(sql`
      SELECT partition, consumer_group, reason, messages, blocked_until, count(*) OVER () AS total FROM ${tx.qlog}.qlog_blocked_partitions
      WHERE queue = ${name} ORDER BY messages DESC, partition, consumer_group ${paged(SHORT_PAGE_ROWS, skipBlocked)}`),
  };
}

export async function leases(tx: Transaction, name: string, skip?: string): Promise<Reads['leases']> {
  const oldest = await tx.rows<Lease & { count: number }>(sql`
    SELECT lease_id::text, consumer_group, partition, messages, leased_at, leased_until, in_transaction, role::text, holder AS holder_application,
      host(holder_addr) AS holder_addr, holder_pid, renewals, count(*) OVER ()
    FROM ${namedLeases(tx)} AS leases WHERE queue = ${name} ORDER BY leased_at, leases.lease_id ${paged(PAGE_ROWS, skip)}`);
  return { oldest, count: oldest[0]?.count ?? 0 };
}

/** These two views also answer while qlog is out of service. */
export async function duties(tx: Transaction): Promise<Duties> {
  return {
    ...await tx.row<{ state: string }>(sql`SELECT state FROM ${tx.qlog}.qlog_stat_server`),
    workers: await tx.rows(sql`SELECT role, pid, state, last_error, restarts, last_pass_at FROM ${tx.qlog}.qlog_stat_workers`),
  };
}

export async function resources(tx: Transaction, skip?: string): Promise<Resources> {
  const [follower] = await tx.rows<NonNullable<Resources['follower']>>(sql`SELECT state, error, lag, lag_bytes FROM ${tx.qlog}.qlog_stat_follower`);
  return {
    follower: follower ?? null,
    limits: await tx.rows(sql`
      SELECT resource, queue, used, capacity, ratio, count(*) OVER () AS total FROM ${tx.qlog}.qlog_limits
      WHERE queue IS NULL OR ratio >= 0.1 ORDER BY queue IS NOT NULL, ratio DESC, queue, resource ${paged(SUMMARY_ROWS, skip)}`),
    log: await tx.row(sql`SELECT disk_free, disk_reserve, pushes_refused, bytes FROM ${tx.qlog}.qlog_stat_log`),
    standbys: await tx.rows(sql`
      SELECT application_name, slot_name, state, sync_state, flush_lag_bytes, replay_lag, held_bytes FROM ${tx.qlog}.qlog_stat_replication ORDER BY 1, 2`),
  };
}
