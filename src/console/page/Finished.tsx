// The finished jobs of a queue: their run times and failures, how each has ended, and their results.
import { Group, NativeSelect, SegmentedControl, SimpleGrid, Text } from '@mantine/core';
import type { ReactElement } from 'react';
import { SUMMARY_ROWS } from '../common/answers';
import type { Queue, TotalsSample } from '../common/answers';
import { ENDINGS } from '../common/requests';
import { useRead } from './api';
import { Detail, OutcomeBadge } from './Attempts';
import { count, duration, percent } from './format';
import { QueueGapNote } from './Gaps';
import { Results } from './Outcomes';
import { OlderPages } from './Pages';
import { Empty, Excerpt, Grid, Listing, Loaded, Name, Panel, Time } from './parts';
import { Plot } from './Plot';
import type { Chart } from './Plot';
import { QueueFrame } from './QueueFrame';
import { useParams } from './routes';
import { PayloadSearch } from './Search';

const PERIODS = [{ label: '24 h', value: '1' }, { label: '7 days', value: '7' }, { label: '14 days', value: '14' }];

const CHARTS: Chart<keyof TotalsSample>[] = [
  {
    title: 'Run time', note: 'From the pop to the answer', format: duration, mark: 'incomplete', spansDays: true,
    lines: [{ figure: 'held_p50', label: 'median', colour: 'indigo' }, { figure: 'held_p95', label: '95%', colour: 'orange' }],
  },
  {
    title: 'Failure rate', note: 'The share of attempts that failed, and of jobs that died', format: percent, mark: 'incomplete', spansDays: true,
    lines: [{ figure: 'failed', label: 'failed', colour: 'orange' }, { figure: 'dead', label: 'dead', colour: 'red' }],
  },
];

function Totals({ queue }: { queue: Queue }): ReactElement {
  const groups = queue.groups.map((each) => each.consumer_group);
  const [{ days = '1', group = groups[0] ?? '' }, change] = useParams();
  return (
    <>
      <Group justify="flex-end" gap="xs" mb={-8}>
        {groups.length > 1 && (
          <NativeSelect size="xs" maw={220} aria-label="Group of the plots" data={groups.map((value) => ({ value, label: value || 'default group' }))} value={group}
            onChange={(event) => change({ group: event.target.value }, true)} />
        )}
        <SegmentedControl size="xs" aria-label="Period of the plots" data={PERIODS} value={days} onChange={(value) => change({ days: value }, true)} />
      </Group>
      <Loaded read={useRead('totals', { queue: queue.queue, group, days }, 10_000)} height={270}>{({ rows, gap }) => (
        <div>
          <SimpleGrid cols={{ base: 1, md: 2 }}>{CHARTS.map((chart) => <Plot key={chart.title} chart={chart} samples={rows} />)}</SimpleGrid>
          <QueueGapNote queue={queue} cause={gap} lacks="In the grey and the empty steps, jobs" since={new Date(1000 * (rows[0]?.at ?? 0)).toISOString()} />
        </div>
      )}</Loaded>
    </>
  );
}

function Ended({ queue }: { queue: Queue }): ReactElement {
  const [{ outcome, ended_before: before }, change] = useParams();
  const filter = (
    <NativeSelect size="xs" aria-label="Outcome" data={[{ label: 'all outcomes', value: '' }, ...ENDINGS]} value={outcome ?? ''}
      onChange={(event) => change({ outcome: event.target.value || undefined, ended_before: undefined })} />
  );
  return (
    <Panel title="Finished jobs" note="The newest come first. A dead job may have been redriven since" tools={filter}>
      <Loaded read={useRead('ended', { queue: queue.queue, outcome, before })} height={200}>{({ rows, gap }) => {
        const page = rows.slice(0, SUMMARY_ROWS);
        const hasOlder = rows.length > SUMMARY_ROWS;
        return (
          <>
            <QueueGapNote queue={queue} cause={gap} lacks="Jobs" since={hasOlder ? page.at(-1)?.ended_at : undefined} />
            {page.length === 0 ? <Empty>The history has no such job.</Empty> : (
              <Grid rows={page} keyOf={(row) => row.place} columns={[
                { title: 'Outcome', cell: (row) => <OutcomeBadge outcome={row.outcome} /> },
                { title: 'Job', is: ['filling'], cell: (row) => (
                  <><Excerpt queue={row.queue} id={row.message_id} text={null} /><div className="excerpt"><Detail event={row} layout="clipped" /></div></>
                ) },
                page.some((row) => row.partition) && { title: 'Partition', is: ['wide'], cell: (row) => <Name name={row.partition} empty="no partition" /> },
                queue.groups.length > 1 && { title: 'Group', is: ['wide'], cell: (row) => <Name name={row.consumer_group} /> },
                { title: 'Worker', is: ['wide'], cell: (row) => <Name name={row.worker} empty="no name" /> },
                { title: 'Attempt', is: ['number', 'wide'], cell: (row) => count(row.attempt) },
                { title: 'Took', is: ['number', 'wide'], cell: (row) => duration(row.held) },
                { title: 'Ended', is: ['number'], cell: (row) => <Time at={row.ended_at} /> },
              ]} />
            )}
            <OlderPages name="ended_before" next={hasOlder ? page.at(-1)?.place : undefined} />
          </>
        );
      }}</Loaded>
    </Panel>
  );
}

function FromHistory({ queue }: { queue: Queue }): ReactElement {
  if (!queue.may.look) return <Panel title="Finished jobs"><Empty>This role may only push, so it cannot see finished jobs.</Empty></Panel>;
  return queue.has_history ? <><Totals queue={queue} /><Ended queue={queue} /></> : (
    <Panel title="Finished jobs">
      <Text size="sm" mb="sm">The history of jobs needs qlog 4.0. Once that is installed, run this as a superuser.</Text>
      <Listing label="SQL that updates qlog">ALTER EXTENSION qlog UPDATE;</Listing>
    </Panel>
  );
}

export function Finished(): ReactElement {
  return (
    <QueueFrame tab="Finished">{(queue) => (
      <>
        <FromHistory queue={queue} />
        {queue.may.read ? <><PayloadSearch within={queue} /><Results queue={queue} /></> : <Panel title="Results"><Empty>This role may not read results.</Empty></Panel>}
      </>
    )}</QueueFrame>
  );
}
