// Tells from the history how a job has left each consumer group.
import type { End, Ending, JobEvent, Past } from './answers';

interface InGroup { consumer_group: string | null }

export interface GroupEnd extends InGroup { state: End; ended_at?: string }

const ENDS: Partial<Record<string, End>> = {
  acked: 'done', dead: 'failed', expired: 'expired', deleted: 'deleted', replaced: 'replaced',
} satisfies Record<Ending, End>;

/** An event without a group concerns the groups that have not done the job. A gap may hide the redrive of a dead job. */
function endIn(group: string | null, { rows, gap }: Past<JobEvent>): GroupEnd {
  const events = rows.filter(({ outcome }) => outcome !== 'note');
  const own = events.findLast((event) => event.consumer_group === group);
  const last = own?.outcome === 'acked' ? own : events.findLast((event) => (event.consumer_group ?? group) === group);
  const state = last && ENDS[last.outcome];
  return !state || (state === 'failed' && gap !== null) ? { consumer_group: group, state: 'finished' } : { consumer_group: group, state, ended_at: last.ended_at };
}

/**
 * Takes the events of one job, the groups of its queue, and those in which it has an outcome of qlog_jobs.
 * The answer means nothing for a group that still has the job. If no group is known, it has one row without a group.
 */
export function endsOf(past: Past<JobEvent>, groups: InGroup[], outcomes: InGroup[]): GroupEnd[] {
  const names = [...new Set([...groups, ...outcomes, ...past.rows].flatMap((each) => each.consumer_group ?? []))];
  return (names.length > 0 ? names : [null]).map((group) =>
    (outcomes.some((each) => each.consumer_group === group) ? { consumer_group: group, state: 'done' } : endIn(group, past)));
}

/** One end for all groups. A job is done only if each has done it, because the ack of one does not make up for a failure in another. */
export function endOfAll(ends: GroupEnd[]): End {
  if (ends.every(({ state }) => state === 'done')) return 'done';
  return ends.find(({ state }) => state !== 'done' && state !== 'finished')?.state ?? 'finished';
}
