// The first view of a queue: its findings, figures, plots, groups, keys and leases.
import { Button, Group, SegmentedControl, SimpleGrid, VisuallyHidden } from '@mantine/core';
import type { ReactElement } from 'react';
import { SHORT_PAGE_ROWS } from '../common/answers';
import type { Queue, QueueSample } from '../common/answers';
import { useDialog } from './ActionDialog';
import { useIsStandby, useRead } from './api';
import { BackOff } from './BackOff';
import { KeyButton, LeaseDialog } from './dialogs';
import { Findings, useHealth } from './Findings';
import { count, duration, partOf, plural, short } from './format';
import { Groups } from './Groups';
import { HeldKeys } from './HeldKeys';
import { Holder } from './Holders';
import { limitBehind } from './limits';
import { Pages, useSkip } from './Pages';
import { Count, Empty, Figures, Go, Grid, InGroup, Loaded, Name, Panel, Time } from './parts';
import { groupIsPaused, popsArePaused } from './pauses';
import { Plot } from './Plot';
import type { Chart } from './Plot';
import { QueueFrame } from './QueueFrame';
import { to, useParams } from './routes';
import { WorkOfQueue } from './Work';

const PERIODS = [{ label: '15 min', value: '900' }, { label: '1 h', value: '3600' }, { label: '6 h', value: '21600' }, { label: '24 h', value: '86400' }];

const CHARTS: Chart<keyof QueueSample>[] = [
  {
    title: 'Depth', note: 'Unfinished messages of the slowest group', format: short,
    lines: [{ figure: 'depth', label: 'depth', colour: 'indigo' }, { figure: 'dead', label: 'dead', colour: 'red' }],
  },
  {
    title: 'Rates', note: 'Messages a second', format: short,
    lines: [{ figure: 'pushed', label: 'pushed', colour: 'indigo' }, { figure: 'acked', label: 'acked', colour: 'teal' }, { figure: 'failed', label: 'failed', colour: 'red' }],
  },
  {
    title: 'Latency', note: 'From the push to the first delivery', format: duration,
    lines: [{ figure: 'wait_p50', label: 'median', colour: 'indigo' }, { figure: 'wait_p99', label: '99%', colour: 'orange' }],
  },
];

const BLOCKED_BY: Record<string, string> = {
  lease: 'an earlier message is leased',
  retry: 'the next message waits for its retry',
  delay: 'an earlier message is postponed, such as a job that sleeps',
  pause: 'its pops are paused',
  back_off: 'a job has found its service unavailable',
  order: 'an earlier message is being committed',
  limit: 'too many messages are leased',
  memory: 'the queue has used up its memory',
};

function Plots({ queue }: { queue: string }): ReactElement {
  const [{ seconds = '3600' }, change] = useParams();
  const history = useRead('history', { queue, seconds }, 10_000);
  return (
    <>
      <Group justify="flex-end" mb={-8}>
        <SegmentedControl size="xs" aria-label="Period of the plots" data={PERIODS} value={seconds} onChange={(value) => change({ seconds: value }, true)} />
      </Group>
      <Loaded read={history} height={270}>{(samples) => (
        <SimpleGrid cols={{ base: 1, md: 3 }}>{CHARTS.map((chart) => <Plot key={chart.title} chart={chart} samples={samples} />)}</SimpleGrid>
      )}</Loaded>
    </>
  );
}

function because(reason: string, queue: Queue, group: string): string {
  if (reason === 'pause' && groupIsPaused(queue, group)) return 'its group is paused';
  const limit = limitBehind(reason, queue, group);
  return limit === undefined ? BLOCKED_BY[reason] ?? reason.replace(/^lock by /, 'a message is locked by ') : `${limit} is reached`;
}

function Keys({ queue: details }: { queue: Queue }): ReactElement {
  const { queue, groups } = details;
  const stateBehind = (reason: string, group: string): string | undefined =>
    ({ lease: 'leased', retry: 'retrying', delay: 'delayed', pause: popsArePaused(details) || groupIsPaused(details, group) ? undefined : 'paused' })[reason];
  const link = (key: string, state?: string, group?: string): ReactElement =>
    <Go href={to('messages', { queue, state, key, group: groups.length > 1 ? group : undefined })}><Name name={key} empty="no partition" /></Go>;
  const summed = groups.length > 1 ? '. A message counts once for each group that waits for it' : '';
  const read = useRead('keys', { queue, skip_busiest: useSkip('busiest', SHORT_PAGE_ROWS), skip_blocked: useSkip('blocked', SHORT_PAGE_ROWS) });
  const noneBlocked = useIsStandby() ? 'No partition is known to be blocked. A standby does not see those that wait for a rate limit.' : 'No partition is blocked.';
  return (
    <Loaded read={read}>{({ busiest, blocked }) => (
      <SimpleGrid cols={{ base: 1, md: 2 }}>
        <Panel title="Busiest partitions" note={`${partOf(busiest.length, busiest[0]?.total ?? 0, 'partition')}${summed}`}>
          {busiest.length === 0 ? <Empty>No partition has had a message.</Empty> : (
            <Grid rows={busiest} columns={[
              { title: 'Partition', is: ['main'], cell: (row) => link(row.partition) },
              { title: 'Waiting', is: ['number'], cell: (row) => <Count n={row.waiting} /> },
              { title: 'Last push', is: details.may.manage ? ['number', 'wide'] : ['number'], cell: (row) => <Time at={row.last_push} /> },
              details.may.manage && {
                title: 'Action', head: <VisuallyHidden>Action</VisuallyHidden>, is: ['number'],
                cell: (row) => row.partition && row.waiting > 0 && <KeyButton kind={row.is_paused ? 'resume' : 'pause'} queue={details} partition={row.partition} />,
              },
            ]} />
          )}
          <Pages name="busiest" total={busiest[0]?.total} rows={SHORT_PAGE_ROWS} />
        </Panel>
        <Panel title="Blocked partitions" note={`${partOf(blocked.length, blocked[0]?.total ?? 0, 'partition')} whose messages wait, although a pop finds none`}>
          {blocked.length === 0 ? <Empty>{noneBlocked}</Empty> : (
            <Grid rows={blocked} columns={[
              { title: 'Partition', cell: (row) => link(row.partition, stateBehind(row.reason, row.consumer_group), row.consumer_group) },
              groups.length > 1 && { title: 'Group', is: ['wide'], cell: (row) => <Name name={row.consumer_group} /> },
              { title: 'Because', is: ['filling'], cell: ({ reason, consumer_group: group }) => (
                <>{because(reason, details, group)}{groups.length > 1 && <InGroup name={group} />}</>
              ) },
              { title: 'Waiting', is: ['number'], cell: (row) => <Count n={row.messages} /> },
              { title: 'Ends', is: ['number', 'wide'], cell: (row) => <Time at={row.blocked_until} /> },
            ]} />
          )}
          <Pages name="blocked" total={blocked[0]?.total} rows={SHORT_PAGE_ROWS} />
        </Panel>
      </SimpleGrid>
    )}</Loaded>
  );
}

function Leases({ queue: { queue, groups, may } }: { queue: Queue }): ReactElement {
  const read = useRead('leases', { queue, skip: useSkip('leases') });
  const open = useDialog();
  const { count: all = 0, oldest: listed = [] } = read.data ?? {};
  return (
    <Panel title="Leases" note={all > listed.length && `${plural(all, 'lease')}, the oldest first`}>
      <Loaded read={read}>{({ oldest }) => (oldest.length === 0 ? <Empty>No consumer holds a message.</Empty> : (
        <Grid rows={oldest} keyOf={(row) => row.lease_id ?? row.leased_at} columns={[
          { title: 'Holder', is: ['main'], cell: (row) => <Holder lease={row} /> },
          groups.length > 1 && { title: 'Group', is: ['wide'], cell: (row) => <Name name={row.consumer_group} /> },
          { title: 'Partition', is: ['wide'], cell: (row) => <Name name={row.partition} empty="no partition" /> },
          { title: 'Messages', is: ['number'], cell: ({ consumer_group: group, partition: key, messages }) => (
            <Go href={to('messages', { queue, state: 'leased', group, key: key ?? undefined })}>{count(messages)}</Go>
          ) },
          { title: 'Taken', is: ['number'], cell: (row) => <Time at={row.leased_at} /> },
          { title: 'Renewals', is: ['number', 'wide'], cell: (row) => <Count n={row.renewals} /> },
          { title: 'Ends', is: ['number', 'wide'], cell: (row) => (row.in_transaction ? 'with its transaction' : <Time at={row.leased_until} />) },
          may.pop && {
            title: 'Action', head: <VisuallyHidden>Action</VisuallyHidden>, is: ['number'],
            cell: (row) => <Button variant="default" size="compact-xs" onClick={() => open(<LeaseDialog queue={queue} lease={row} />)}>End lease</Button>,
          },
        ]} />
      ))}</Loaded>
      {read.data && <Pages name="leases" total={all} />}
    </Panel>
  );
}

function Summary({ queue: { queue, depth, oldest, rates, dead } }: { queue: Queue }): ReactElement {
  return (
    <>
      <Loaded read={useHealth(queue)} height={0}>{(health) => <Findings health={health} named={false} />}</Loaded>
      <Figures figures={[
        { label: 'Depth', value: count(depth) },
        { label: 'Oldest', value: duration(oldest) },
        { label: 'Pushed/s', value: short(rates?.pushed) },
        { label: 'Acked/s', value: short(rates?.acked) },
        { label: 'Failed/s', value: short(rates?.failed), alarming: Boolean(rates?.failed) },
        { label: 'Dead letters', value: count(dead), alarming: dead > 0, href: to('messages', { queue, state: 'dead' }) },
      ]} />
    </>
  );
}

export function Overview(): ReactElement {
  return (
    <QueueFrame tab="Overview">{(queue) => (
      <>
        <Summary queue={queue} />
        <BackOff queue={queue} />
        <HeldKeys queue={queue} />
        <Plots queue={queue.queue} />
        <Groups queue={queue} />
        <WorkOfQueue queue={queue.queue} />
        <Keys queue={queue} />
        <Leases queue={queue} />
      </>
    )}</QueueFrame>
  );
}
