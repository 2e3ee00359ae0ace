// The view of the server: its limits, disk, replication and workers.
import { Badge, Group, Progress, SimpleGrid, Stack, Text, Title } from '@mantine/core';
import type { ReactElement } from 'react';
import { SUMMARY_ROWS } from '../common/answers';
import type { Duties, Resources, ServerSample, Status } from '../common/answers';
import { useRead } from './api';
import { bytes, count, duration, partOf } from './format';
import { Pages, useSkip } from './Pages';
import { Count, Empty, Figures, Go, Grid, Loaded, Name, Panel, ProblemNote, Time } from './parts';
import { Plot } from './Plot';
import type { Chart } from './Plot';
import { to, useTitle } from './routes';

const CHARTS: Chart<keyof ServerSample>[] = [
  { title: 'Writes', note: 'Bytes of log a second', format: bytes, lines: [{ figure: 'bytes', label: 'written', colour: 'indigo' }] },
  {
    title: 'Syncs', note: 'The time of a group commit', format: duration,
    lines: [{ figure: 'sync_p50', label: 'median', colour: 'indigo' }, { figure: 'sync_p99', label: '99%', colour: 'orange' }],
  },
  { title: 'Disk', note: 'Free space on the fullest file system', format: bytes, lines: [{ figure: 'disk_free', label: 'free', colour: 'teal' }] },
];

/** The unit of each resource of qlog_limits, and what happens at its limit. */
const LIMITS: Record<string, [(n: number) => string, string]> = {
  state_memory: [bytes, 'pops are held back, and delayed pushes refused'],
  memory: [bytes, 'its pops are held back, and its delayed pushes refused'],
  dedup_memory: [bytes, 'pushes with a dedup id get slower'],
  disk: [bytes, 'pushes are refused'],
  checkpoint_store: [bytes, 'pushes are refused'],
  max_bytes: [bytes, 'pushes are refused'],
  retention: [duration, 'unread messages are removed'],
  retention_bytes: [bytes, 'unread messages are removed'],
  leases: [count, 'pops find nothing'],
};

function Limits({ limits }: Pick<Resources, 'limits'>): ReactElement {
  return (
    <Panel title="Limits" note={`${partOf(limits.length, limits[0]?.total ?? 0, 'limit')}: those of the server, and those of queues from 10% on`}>
      <Grid rows={limits} columns={[
        { title: 'Resource', cell: ({ resource, queue }) => <>{resource}{queue !== null && <> of <Go href={to('queue', { queue })}><Name name={queue} /></Go></>}</> },
        {
          title: 'Used',
          cell: ({ resource, ratio }) => (
            <Group gap="xs" wrap="nowrap">
              <Progress className="gauge" value={100 * ratio} color={ratio >= 1 ? 'red' : ratio > 0.7 ? 'orange' : 'teal'} aria-label={resource} />
              <span>{Math.floor(100 * ratio)}%</span>
            </Group>
          ),
        },
        {
          title: 'Amount', is: ['number', 'wide'],
          cell: ({ resource, used, capacity }) => [used, capacity].map((n) => (LIMITS[resource]?.[0] ?? count)(n)).join(' of '),
        },
        { title: 'At the limit', is: ['wide'], cell: ({ resource }) => <span className="faint">{LIMITS[resource]?.[1] ?? 'further ones are refused'}</span> },
      ]} />
      <Pages name="limits" total={limits[0]?.total} rows={SUMMARY_ROWS} />
    </Panel>
  );
}

function lagOf({ lag, lag_bytes }: NonNullable<Resources['follower']>): string {
  if (lag_bytes === null) return 'It is not known how far its queues are behind';
  return lag_bytes === 0 ? 'Its queues have caught up with' : `Its queues are ${bytes(lag_bytes)}${lag ? ` and ${duration(lag)}` : ''} behind`;
}

function Replication({ standbys, follower, behind }: Pick<Resources, 'standbys' | 'follower'> & Pick<Status, 'behind'>): ReactElement {
  return (
    <Panel title="Replication">
      {follower && (
        <Text size="sm" className="prose">
          This standby is <b>{behind && follower.state === 'following' ? behind.cause : follower.state}</b>.
          {' '}{lagOf(follower)} the WAL that it has replayed.
          {behind && ' It cannot tell how far the primary is ahead.'}
          {' '}<span className="alarming">{follower.error}</span>
        </Text>
      )}
      {!follower && standbys.length === 0 && <Empty>No standby follows this server.</Empty>}
      {standbys.length > 0 && (
        <Grid rows={standbys} columns={[
          { title: 'Standby', is: ['main'], cell: (row) => <Name name={row.application_name ?? row.slot_name} empty="unnamed" /> },
          { title: 'State', cell: (row) => <Badge color={row.state === 'streaming' ? 'teal' : 'orange'}>{row.state}</Badge> },
          { title: 'Mode', is: ['wide'], cell: (row) => row.sync_state },
          { title: 'A failover would lose', is: ['number'], cell: (row) => bytes(row.flush_lag_bytes) },
          { title: 'Replay lag', is: ['number', 'wide'], cell: (row) => duration(row.replay_lag) },
          { title: 'WAL kept', is: ['number', 'wide'], cell: (row) => bytes(row.held_bytes) },
        ]} />
      )}
    </Panel>
  );
}

function Workers({ workers }: Pick<Duties, 'workers'>): ReactElement {
  return (
    <Panel title="Workers">
      <Grid rows={workers} columns={[
        { title: 'Background task', cell: (row) => <span className="brief">{row.role}</span> },
        { title: 'State', is: ['main'], cell: (row) => <>{row.state}{row.last_error && <div className="alarming prose">{row.last_error}</div>}</> },
        { title: 'Process', is: ['number', 'wide'], cell: (row) => row.pid ?? '–' },
        { title: 'Restarts', is: ['number', 'wide'], cell: (row) => <Count n={row.restarts} alarming /> },
        { title: 'Last pass', is: ['number'], cell: (row) => <Time at={row.last_pass_at} /> },
      ]} />
    </Panel>
  );
}

function Monitored({ status }: { status: Status }): ReactElement {
  const skip = useSkip('limits', SUMMARY_ROWS);
  const [duties, resources, history] = [useRead('duties'), useRead('resources', { skip }), useRead('server-history', {}, 10_000)];
  const [state, log] = [duties.data?.state, resources.data?.log];
  return (
    <>
      <Figures figures={[
        { label: 'State', value: state ?? '–', alarming: state !== undefined && !['ready', 'standby'].includes(state) },
        { label: 'Pushes', value: !log || state !== 'ready' ? '–' : log.pushes_refused ? 'refused' : 'accepted', alarming: log?.pushes_refused },
        { label: 'Disk free', value: bytes(log?.disk_free) },
        { label: 'Disk reserve', value: bytes(log?.disk_reserve) },
        { label: 'qlog', value: status.version },
        { label: 'PostgreSQL', value: status.postgres },
      ]} />
      <Loaded read={resources} height={200}>{({ limits }) => <Limits limits={limits} />}</Loaded>
      <Loaded read={history} height={270}>{(samples) => (
        <SimpleGrid cols={{ base: 1, md: 3 }}>{CHARTS.map((chart) => <Plot key={chart.title} chart={chart} samples={samples} />)}</SimpleGrid>
      )}</Loaded>
      {resources.data && <Replication {...resources.data} behind={status.behind} />}
      <Loaded read={duties} height={200}>{({ workers }) => <Workers workers={workers} />}</Loaded>
    </>
  );
}

export function Server(): ReactElement {
  useTitle('Server');
  return (
    <Stack>
      <Title order={1} size="h3">Server</Title>
      <Loaded read={useRead('status')}>{(status) => (status.monitor ? <Monitored status={status} /> : (
        <ProblemNote problem={{
          kind: 'privilege', title: 'This role may not see the figures of the server', hint: `A superuser can grant the role pg_monitor to "${status.role}".`,
        }} />
      ))}</Loaded>
    </Stack>
  );
}
