// The work that the server does by itself: handlers and schedules. Extensions before 1.5 lack their views.
import { PAGE_ROWS } from '../common/answers';
import type { Handler, Reads, Schedule } from '../common/answers';
import type { Transaction } from './database';
import { sql } from './sql';

const WITHOUT_WORK = ['1.2', '1.3', '1.4'];

/** There may be a schedule for each user of an application, so only those that need attention or are due next are read. */
export async function work(tx: Transaction, search = ''): Promise<Reads['work']> {
  const { qlog, status } = tx;
  if (WITHOUT_WORK.includes(status.version)) return { handlers: [], schedules: [] };
  const handlers = await tx.rows<Handler>(sql`
    SELECT queue, consumer_group, function, owner::text, workers, state, running, done, failed, last_error, held, count(*) OVER () AS total
    FROM ${qlog}.qlog_handlers WHERE strpos(lower(concat_ws(' ', queue, consumer_group, function)), lower(${search})) > 0
    ORDER BY held IS NULL, queue, consumer_group LIMIT ${PAGE_ROWS}`);

  // The join is there because a restored schedule may lack its queue.
  const schedules = await tx.rows<Schedule>(sql`
    SELECT s.*, CASE WHEN q.queue IS NULL OR ${status.read_only}::text IS NOT NULL THEN false ELSE ${qlog}.has_queue_privilege(q.queue, 'manage')
      OR EXISTS (SELECT FROM pg_roles WHERE quote_ident(rolname) IN (s.owner, q.owner::text) AND pg_has_role(oid, 'USAGE')) END AS may_change
    FROM (SELECT queue, name, schedule, time_zone, owner::text, paused, state, next_at, last_at, last_message_id, missed, held, count(*) OVER () AS total
      FROM ${qlog}.qlog_schedules WHERE strpos(lower(concat_ws(' ', queue, name)), lower(${search})) > 0
      ORDER BY held IS NULL, next_at, queue, name LIMIT ${PAGE_ROWS}) AS s
    LEFT JOIN ${qlog}.qlog_queues AS q USING (queue) ORDER BY held IS NULL, next_at, queue, name`);
  return { handlers, schedules };
}
