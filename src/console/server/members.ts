// Finds the members of flows among messages, by the header that qlog_jobs gives them.
// Headers are searched as text, because PostgreSQL's operators for JSON fail on some valid strings.
import type { Flow } from '../common/answers';
import type { Transaction } from './database';
import { Sql, sql } from './sql';

const ID = '[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}';
const MEMBERSHIP = '"qlog_flow": *"[0-9a-f-]{36}"';

/** The flow that a header of a message names, or NULL. Of equal keys, the last counts. */
export const headerOfFlow = (key: 'qlog_flow' | 'qlog_after_flow'): Sql =>
  sql`substring(headers::text FROM ${`.*"${key}": *"(${ID})"`}::text)::uuid`;

/** The headers for a new push of a message. That is no member of the old one's flow, and must not pass for one. */
export const HEADERS_ANEW = sql`regexp_replace(headers::text, ${`, *${MEMBERSHIP}|${MEMBERSHIP},? *`}, '', 'g')::json`;

const SEES_ALL_FLOWS = sql`(pg_has_role('pg_monitor', 'USAGE') OR pg_has_role('pg_read_all_data', 'USAGE'))`;

/** The members of the open flows with one `on_failure`. That is null for flows which may only be hidden from the role. */
export interface Members { on_failure: Flow['on_failure'] | null; members: number; too_late: number }

/** `too_late` counts the members whose flow has its deadline before `due`. */
export async function flowsAmong(tx: Transaction, where: Sql, due = sql`NULL`): Promise<Members[]> {
  const { qlog, jobs } = tx;
  if (!jobs) return [];
  const membersWith = (flows: Sql): Promise<Members[]> => tx.rows(sql`
    SELECT on_failure, sum(members) AS members, coalesce(sum(members) FILTER (WHERE deadline < ${due}), 0) AS too_late
    FROM (
      SELECT flow, count(*) AS members FROM (
        SELECT ${headerOfFlow('qlog_flow')} AS flow FROM ${qlog}.qlog_messages WHERE ${where} AND strpos(headers::text, '"qlog_flow"') > 0) AS marked
      WHERE flow IS NOT NULL GROUP BY flow) AS counted
    LEFT JOIN LATERAL (${flows}) AS flows ON true
    WHERE coalesce(is_open, NOT ${SEES_ALL_FLOWS}) GROUP BY 1 ORDER BY 1`);
  const visible = sql`SELECT state = 'open' AND stopped_by IS NULL AS is_open, on_failure, deadline FROM ${jobs}.job_flows WHERE flow_id = flow OFFSET 0`;
  return await tx.unlessDenied(() => membersWith(visible))
    ?? membersWith(sql`SELECT true AS is_open, NULL::text AS on_failure, NULL::timestamptz AS deadline`);
}

/** Whether the database may have an open flow, which only a role that sees all of them can rule out. */
export async function mayHaveOpenFlow(tx: Transaction): Promise<boolean> {
  const { jobs } = tx;
  if (!jobs) return false;
  const found = await tx.unlessDenied(() => tx.row<{ may: boolean }>(sql`
    SELECT NOT ${SEES_ALL_FLOWS} OR EXISTS (SELECT FROM ${jobs}.job_flows WHERE state = 'open') AS may`));
  return found?.may ?? true;
}

export const HIDDEN_FLOW_HINT = 'Use a role that has a privilege on the queue of the follow-up. A role with pg_monitor sees all flows.';
