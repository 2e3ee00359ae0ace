// The history of one job: its attempts, its notes and its end.
import { Badge, Text } from '@mantine/core';
import type { ReactElement, ReactNode } from 'react';
import { JOB_EVENTS } from '../common/answers';
import type { JobEvent, Queue } from '../common/answers';
import { useRead } from './api';
import { count, duration } from './format';
import { QueueGapNote } from './Gaps';
import { Empty, Loaded, Moment, Name, Panel } from './parts';

const COLOURS: Record<string, string> = {
  'acked': 'teal',
  'failed': 'red',
  'rolled back': 'red',
  'lease expired': 'red',
  'dead': 'red',
  'conflict': 'orange',
  'unavailable': 'orange',
  'postponed': 'cyan',
  'redriven': 'blue',
  'expired': 'yellow',
  'deleted': 'yellow',
  'replaced': 'yellow',
};

const colourOf = (outcome: string): string => COLOURS[outcome] ?? 'gray';

export function OutcomeBadge({ outcome }: { outcome: string }): ReactElement {
  return <Badge color={colourOf(outcome)}>{outcome}</Badge>;
}

/** The error or the note of an event. */
export function Detail({ event: { outcome, detail, erased }, layout }: { event: JobEvent; layout: 'prose' | 'clipped' }): ReactNode {
  if (erased) return <span className={`faint ${layout}`}>Its text is no longer kept.</span>;
  return detail && <bdi className={`mono ${layout}${colourOf(outcome) === 'red' ? ' alarming' : ''}`}>{detail}</bdi>;
}

function Entry({ event, after, namesGroup }: { event: JobEvent; after?: string; namesGroup: boolean }): ReactElement {
  const { outcome, attempt, consumer_group: group, held, worker, role, ended_at } = event;
  const facts = [
    attempt !== null && `attempt ${count(attempt)}`,
    namesGroup && group !== null && <>group <Name name={group} /></>,
    held !== null && `took ${duration(held)}`,
    worker && <>worker <Name name={worker} /></>,
    role !== null && <>role <Name name={role} /></>,
  ].filter(Boolean);
  return (
    <Moment at={ended_at} after={after} colour={colourOf(outcome)}>
      <div className="titled">
        <OutcomeBadge outcome={outcome} />
        <span className="faint">{facts.map((fact, i) => <span key={i}>{i > 0 && ' · '}{fact}</span>)}</span>
      </div>
      <Detail event={event} layout="prose" />
    </Moment>
  );
}

export function AttemptsOf({ queue, id }: { queue: Queue; id: string }): ReactElement {
  return (
    <Panel title="History" note={queue.may.read ? 'An attempt appears when it has ended' : 'This role may not read errors and notes'}>
      <Loaded read={useRead('events', { queue: queue.queue, id })} height={40}>{({ rows, gap }) => {
        const isCut = rows.length === JOB_EVENTS;
        const pushed = rows[0]?.pushed_at ?? undefined;
        const start = isCut ? undefined : pushed;
        const namesGroup = queue.groups.length > 1 || rows.some((event) => event.consumer_group);
        return (
          <>
            <QueueGapNote queue={queue} cause={gap} lacks="Events" since={pushed} />
            {isCut && <Text size="xs" c="dimmed" mb="xs">Only the newest {JOB_EVENTS} events are shown. queue_history has the others.</Text>}
            {rows.length === 0 ? <Empty>No event of this job is recorded.</Empty> : (
              <ol className="timeline">
                {start && <Moment at={start} colour="gray"><span className="faint">pushed</span></Moment>}
                {rows.map((event, i) => <Entry key={i} event={event} after={rows[i - 1]?.ended_at ?? start} namesGroup={namesGroup} />)}
              </ol>
            )}
          </>
        );
      }}</Loaded>
    </Panel>
  );
}
