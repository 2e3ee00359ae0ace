// Finds what keeps a job from going on: the sessions whose locks are in its way, and the reason why its key delivers nothing.
import type { BlockedKey, Blocker, Reads } from '../common/answers';
import type { Transaction } from './database';
import { leasesOfMessage } from './holders';
import { Sql, sql } from './sql';
import { SESSION_NAME } from './work';
import { RUNNER } from './workers';

const LISTED = 5;
const SHOWN_CHARACTERS = 1000;

interface Place { consumer_group: string | null; partition: string; state: string; is_due: boolean }

/** Describes the sessions in `found`, which has their `pid`, `lock`, `certain` and `waiting_query`. A prepared transaction has the pid 0. */
function sessions(tx: Transaction, found: Sql): Promise<Blocker[]> {
  return tx.rows(sql`
    SELECT DISTINCT ON (pid) pid, lock, certain, left(waiting_query, ${SHOWN_CHARACTERS}) AS waiting_query, ${SESSION_NAME} AS name, usename::text AS role,
      host(client_addr) AS host, state, xact_start, left(query, ${SHOWN_CHARACTERS}) AS query
    FROM (${found}) AS found LEFT JOIN pg_stat_activity USING (pid) ORDER BY pid, certain DESC LIMIT ${LISTED}`);
}

/**
 * A runner pops in one session and works in others, which have the same name and address.
 * So a wait is certain to be this job's only if the worker has no other job.
 */
function ofWorker(tx: Transaction, queue: string, id: string): Promise<Blocker[]> {
  return sessions(tx, sql`
    WITH RECURSIVE ${leasesOfMessage(tx, queue, id)}, leases AS (SELECT * FROM ${tx.qlog}.qlog_leases),
    waiters AS (
      SELECT a.pid, a.query, (SELECT count(*) FROM own) = 1 AND (a.pid = own.holder_pid OR a.application_name ~ ${RUNNER.source})
        AND (SELECT sum(messages) FROM leases WHERE holder_pid = own.holder_pid
          OR a.pid <> own.holder_pid AND holder_application = own.holder_application) = 1 AS certain
      FROM own JOIN pg_stat_activity AS a ON a.pid = coalesce(own.pid, own.holder_pid)
        OR NOT own.in_transaction AND a.application_name = nullif(own.holder_application, '') AND (a.client_addr = own.holder_addr) IS NOT FALSE
      WHERE a.datname = current_database() AND a.pid IN (SELECT pid FROM pg_locks WHERE NOT granted)),
    chain AS (
      SELECT unnest(pg_blocking_pids(pid)) AS pid, query, certain FROM waiters
      UNION SELECT unnest(pg_blocking_pids(pid)), query, certain FROM chain)
    SELECT pid, 'statement' AS lock, certain IS TRUE AS certain, query AS waiting_query FROM chain WHERE pg_blocking_pids(pid) = '{}'`);
}

/** qlog names the holder of a lock that stops a key. Of other locks it knows only the queue, and only after a second. */
function ofMessages(tx: Transaction, queue: string, keys: BlockedKey[]): Promise<Blocker[]> {
  const pid = keys.map(({ reason }) => /^lock by pid (\d+)$/.exec(reason)?.[1]).find(Boolean);
  const holders = pid !== undefined ? sql`SELECT ${pid}::int AS pid, true AS certain`
    : sql`SELECT substring(detail FROM 'pid ([0-9]+)')::int AS pid, false AS certain FROM ${tx.qlog}.qlog_health WHERE finding = 'lock_held' AND queue = ${queue}`;
  return sessions(tx, sql`SELECT *, 'message' AS lock, NULL::text AS waiting_query FROM (${holders}) AS holders`);
}

export async function blockers(tx: Transaction, queue: string, id: string): Promise<Reads['blockers']> {
  const places = await tx.rows<Place>(sql`
    SELECT consumer_group, partition, state, state = 'ready' OR state IN ('retrying', 'delayed') AND visible_at <= now() AS is_due
    FROM ${tx.qlog}.qlog_messages WHERE queue = ${queue} AND message_id = ${id}`);
  const due = places.filter((place) => place.is_due);
  const ofKey = due[0] === undefined ? [] : await tx.rows<BlockedKey>(sql`
    SELECT consumer_group, reason, blocked_until FROM ${tx.qlog}.qlog_blocked_partitions WHERE queue = ${queue} AND partition = ${due[0].partition}`);
  const keys = ofKey.filter((key) => due.some((place) => place.consumer_group === key.consumer_group));

  const running = places.some((place) => place.state === 'leased') ? await ofWorker(tx, queue, id) : [];
  const waiting = places.some((place) => place.state !== 'leased') ? await ofMessages(tx, queue, keys) : [];
  return { sessions: [...running, ...waiting], keys: keys.filter(({ reason }) => !reason.startsWith('lock')) };
}
