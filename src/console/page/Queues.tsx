// The view of all queues.
import { Badge, Kbd, Stack, Text, TextInput, Title, UnstyledButton, VisuallyHidden } from '@mantine/core';
import type { ReactElement, ReactNode } from 'react';
import { PAGE_ROWS } from '../common/answers';
import type { Health, QueueSummary, Rates, RunTime, Trend } from '../common/answers';
import { useRead } from './api';
import { Findings, SEVERITY_COLOURS, useHealth } from './Findings';
import { count, duration, plural, short } from './format';
import { Pages, useSkip } from './Pages';
import { Count, Empty, Figures, Go, Grid, Listing, Loaded, Name, Panel } from './parts';
import type { Column } from './parts';
import { SmallPlot } from './Plot';
import { to, useParams, useTitle } from './routes';

interface Row extends QueueSummary { worst?: Health['queues'][number]; depths?: Trend['depths']; runs?: RunTime }

const names = new Intl.Collator(undefined, { numeric: true });

/** What a column sorts by. Without any, the name decides. */
const SORTS: Record<string, (row: Row) => number> = {
  depth: (row) => row.depth,
  oldest: (row) => row.oldest ?? -1,
  leased: (row) => row.leased,
  delayed: (row) => row.delayed,
  dead: (row) => row.dead,
  pushed: (row) => row.rates?.pushed ?? 0,
  acked: (row) => row.rates?.acked ?? 0,
  failed: (row) => row.rates?.failed ?? 0,
  runs: (row) => row.runs?.p95 ?? -1,
};

export function PausedBadges({ queue: { paused, paused_groups } }: { queue: QueueSummary }): ReactNode {
  return (
    <>
      {paused && <Badge color="yellow">{{ both: 'paused', pop: 'pops paused', push: 'pushes paused' }[paused]}</Badge>}
      {paused_groups > 0 && <Badge color="yellow">{plural(paused_groups, 'group')} paused</Badge>}
    </>
  );
}

function rowsOf(queues: QueueSummary[], trends: Trend[] = [], health?: Health, runTimes?: RunTime[] | null): Row[] {
  const runsOf = new Map(runTimes?.map((runs) => [runs.queue, runs]));
  const [trendOf, worstOf] = [new Map(trends.map((trend) => [trend.queue, trend])), new Map(health?.queues.map((worst) => [worst.queue, worst]))];
  return queues.map((queue) => {
    const trend = trendOf.get(queue.queue);
    return { ...queue, rates: queue.rates ?? trend?.rates ?? null, depths: trend?.depths, worst: worstOf.get(queue.queue), runs: runsOf.get(queue.queue) };
  });
}

function Totals({ rows }: { rows: Row[] }): ReactElement {
  const sum = (of: (row: Row) => number): number => rows.reduce((total, row) => total + of(row), 0);
  const rate = (name: keyof Rates): number | null => (rows.some((row) => row.rates) ? sum((row) => row.rates?.[name] ?? 0) : null);
  const dead = sum((row) => row.dead);
  return (
    <Figures figures={[
      { label: 'Depth', value: count(sum((row) => row.depth)) },
      { label: 'Oldest', value: duration(rows.reduce<number | null>((most, { oldest }) => (oldest === null ? most : Math.max(most ?? 0, oldest)), null)) },
      { label: 'Pushed/s', value: short(rate('pushed')) },
      { label: 'Acked/s', value: short(rate('acked')) },
      { label: 'Failed/s', value: short(rate('failed')), alarming: Boolean(rate('failed')) },
      { label: 'Dead letters', value: count(dead), alarming: dead > 0, href: dead > 0 ? to('failures', { since: 'ever' }) : undefined },
    ]} />
  );
}

function RunTimeOf({ row: { runs } }: { row: Row }): ReactElement {
  if (!runs) return <span className="faint">–</span>;
  const title = `Of the last ${plural(runs.jobs, 'job')} that succeeded, 95% took at most this long, and half at most ${duration(runs.median)}.`;
  return <span title={title}>{duration(runs.p95)}</span>;
}

function List({ rows }: { rows: Row[] }): ReactElement {
  const [{ search = '', sort = 'queue', reversed }, change] = useParams();
  const skip = Number(useSkip('page') ?? 0);
  const by = Object.hasOwn(SORTS, sort) ? SORTS[sort] : undefined;
  const found = rows.filter((row) => row.queue.toLowerCase().includes(search.toLowerCase()))
    .sort((a, b) => (reversed ? -1 : 1) * ((by ? by(b) - by(a) : 0) || names.compare(a.queue, b.queue)));
  const hasRunTimes = rows.some((row) => row.runs);

  const sortable = (key: string, title: string, is: Column<Row>['is'], cell: Column<Row>['cell']): Column<Row> => ({
    title, is, cell,
    sorted: sort !== key ? undefined : (key === 'queue') === !reversed ? 'ascending' : 'descending',
    head: <UnstyledButton className="sorts" onClick={() => change({ sort: key, reversed: sort === key && !reversed ? '1' : undefined, page: undefined })}>{title}</UnstyledButton>,
  });
  const rate = (name: keyof Rates, title: string): Column<Row> => sortable(name, title, ['number', 'wide'], ({ rates }) =>
    <span className={!rates?.[name] ? 'faint' : name === 'failed' ? 'alarming' : undefined}>{short(rates?.[name])}</span>);

  return (
    <Panel title={search ? `${count(found.length)} of ${plural(rows.length, 'queue')}` : plural(rows.length, 'queue')}
      note={hasRunTimes && <span className="wide">Run times count only the jobs that have succeeded, and no failed attempt.</span>} tools={
      <TextInput type="search" size="xs" aria-label="Search queues" leftSection={<Text size="xs">Search</Text>} leftSectionWidth={58} leftSectionPointerEvents="none" w={240}
        rightSection={<Kbd size="xs" visibleFrom="sm">/</Kbd>} data-search value={search}
        onChange={(event) => change({ search: event.target.value || undefined, page: undefined }, true)} />
    }>
      <Grid rows={found.slice(skip, skip + PAGE_ROWS)} keyOf={(row) => row.queue} columns={[
        sortable('queue', 'Queue', ['main'], ({ worst, ...row }) => (
          <div className="titled">
            <Go href={to('queue', { queue: row.queue })}><Name name={row.queue} /></Go>
            <PausedBadges queue={row} />
            {worst && worst.finding !== 'paused' && <Badge color={SEVERITY_COLOURS[worst.severity]} className="wide">{worst.finding.replaceAll('_', ' ').replace(/ keys$/, ' partitions')}</Badge>}
          </div>
        )),
        { title: 'Trend', is: ['wide'], cell: ({ depths }) => <div className="trend">{depths && <SmallPlot values={depths} />}</div> },
        sortable('depth', 'Depth', ['number'], (row) => <Count n={row.depth} />),
        sortable('oldest', 'Oldest', ['number'], ({ oldest }) => <span className={oldest === null ? 'faint' : undefined}>{duration(oldest)}</span>),
        sortable('leased', 'Leased', ['number', 'wide'], (row) => <Count n={row.leased} />),
        sortable('delayed', 'Not due', ['number', 'wide'], (row) => <Count n={row.delayed} />),
        rate('pushed', 'Pushed/s'),
        rate('acked', 'Acked/s'),
        rate('failed', 'Failed/s'),
        hasRunTimes && sortable('runs', 'Run time p95', ['number', 'wide'], (row) => <RunTimeOf row={row} />),
        sortable('dead', 'Dead', ['number'], ({ queue, dead }) =>
          (dead > 0 ? <Go href={to('messages', { queue, state: 'dead' })}><Count n={dead} alarming /></Go> : <Count n={0} />)),
      ]} />
      {found.length === 0 && <Empty>No queue has this in its name.</Empty>}
      <Pages name="page" total={found.length} />
    </Panel>
  );
}

export function Queues(): ReactElement {
  const [queues, health, trends] = [useRead('queues'), useHealth(), useRead('trends', {}, 10_000)];
  const runTimes = useRead('run-times', {}, 30_000);
  useTitle('Queues');
  return (
    <Stack>
      <VisuallyHidden><Title order={1}>Queues</Title></VisuallyHidden>
      <Loaded read={health} height={46}>{(found) => <Findings health={found} named />}</Loaded>
      <Loaded read={queues} height={300}>{(list) => {
        const rows = rowsOf(list, trends.data, health.data, runTimes.data);
        return rows.length > 0 ? <><Totals rows={rows} /><List rows={rows} /></> : (
          <Panel title="No queues">
            <Text size="sm" mb="sm">This database has no queue on which this role has a privilege. The first push creates one:</Text>
            <Listing label="Example">{'SELECT queue_push(\'invoices\', \'{"order": 1}\');'}</Listing>
          </Panel>
        );
      }}</Loaded>
    </Stack>
  );
}
