// Finds the application's workers. They do not register anywhere, so they are known by their sessions and their leases.
import type { Locker, Reads, Worker } from '../common/answers';
import type { Transaction } from './database';
import { callsIn } from './named-queues';
import type { Call } from './named-queues';
import { sql } from './sql';
import { namedLeases, SESSION_NAME } from './work';

const CONSUMES = String.raw`\m(queue_(pop|pop_json|next|wait)|pgmq\.(read\w*|pop))\s*\(`;

/** The runners call their sessions "qlog HOST:PID" and "qlog-pg HOST:PID". */
export const RUNNER = /^qlog(?:-pg)? (.*):\d+$/;

/** A session, or the leases of a session in one queue. */
interface Sign { name: string; address: string | null; pid: number | null; role: string | null; at: Date | null; query: string | null; queue: string | null; jobs: number; leases: number }

/** Celery's and Active Job's workers name this many of their queues in one call. */
const NAMES_IN_A_GROUP = 64;

/**
 * Whether the last statements of a worker leave out some of its queues, or may do so.
 * A runner names them all only when it waits, because its pops may each take a part.
 */
function mayHaveOtherQueues(name: string, calls: Call[]): boolean {
  if (!RUNNER.test(name)) return calls.some(({ names }) => names === null || names.length === NAMES_IN_A_GROUP);
  const waits = calls.filter((call) => call.waits);
  return waits.length === 0 || waits.some(({ names }) => names === null);
}

export async function workers(tx: Transaction): Promise<Reads['workers']> {
  const signs = await tx.rows<Sign>(sql`
    WITH leases AS ${namedLeases(tx)}
    SELECT coalesce(nullif(application_name, ''), (SELECT min(holder) FROM leases WHERE holder_pid = a.pid AND holder <> holder_application), '') AS name,
      host(client_addr) AS address, pid, usename::text AS role, CASE state WHEN 'active' THEN now() ELSE state_change END AS at,
      CASE WHEN query ~* ${CONSUMES} THEN query END AS query, NULL AS queue, 0 AS jobs, 0 AS leases
    FROM pg_stat_activity AS a WHERE datname = current_database() AND application_name NOT LIKE 'qlog-console%'
    UNION ALL
    SELECT coalesce(holder, ''), host(holder_addr), holder_pid, role::text, max(leased_at), NULL, queue, sum(messages), count(*)
    FROM leases GROUP BY 1, 2, 3, 4, queue`);

  // Sessions of one name and address are one worker. Without a name, each stands alone.
  const keyOf = ({ name, address, pid }: Sign): string => JSON.stringify([name || pid, address]);
  const consumers = new Set(signs.filter(({ name, query, queue }) => query !== null || queue !== null || RUNNER.test(name)).map(keyOf));
  const found = new Map<string, Omit<Worker, 'may_have_other_queues'> & { calls: Call[] }>();
  for (const sign of signs.filter((each) => consumers.has(keyOf(each)))) {
    const { name, address, pid, role, at, query, queue, jobs, leases } = sign;
    const worker = found.get(keyOf(sign))
      ?? { name, role, host: RUNNER.exec(name)?.[1] ?? address, queues: [], jobs: [], sessions: 0, active_at: null, calls: [] };
    found.set(keyOf(sign), worker);
    const calls = callsIn(query ?? '');
    worker.calls.push(...calls);
    worker.queues = [...new Set([...worker.queues, ...queue === null ? calls.flatMap(({ names }) => names ?? []) : [queue]])].sort();
    const held = worker.jobs.find((each) => each.queue === queue);
    if (queue === null) worker.sessions++;
    else if (held) held.count += jobs;
    else worker.jobs.push({ queue, count: jobs });
    if (queue !== null && pid === null && name === '') worker.unknown_holders = (worker.unknown_holders ?? 0) + leases;
    if (at && at.toISOString() > (worker.active_at ?? '')) worker.active_at = at.toISOString();
  }

  // The start of a lease says nothing about later work, so the time needs all sessions of the worker.
  const hidden = new Set(signs.filter(({ queue, at }) => queue === null && at === null).map(keyOf));
  for (const [key, worker] of found) if (worker.sessions === 0 || hidden.has(key)) worker.active_at = null;

  const lockers = await tx.rows<Locker>(sql`
    SELECT queue, detail, ${SESSION_NAME} AS name, usename::text AS role, host(client_addr) AS host, state
    FROM ${tx.qlog}.qlog_health LEFT JOIN pg_stat_activity ON pid::text = substring(detail FROM 'pid ([0-9]+)') WHERE finding = 'lock_held'`);
  const listed = [...found.values()].map(({ calls, ...worker }) => (
    { ...worker, may_have_other_queues: mayHaveOtherQueues(worker.name, calls) }));
  return { workers: listed.sort((a, b) => a.name.localeCompare(b.name)), lockers };
}
