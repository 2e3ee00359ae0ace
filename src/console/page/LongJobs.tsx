// The long jobs of all queues, with their last step and what they wait for.
import { Badge, Button, Group, NativeSelect, Pill, Stack, Text, TextInput, Title, UnstyledButton, VisuallyHidden } from '@mantine/core';
import { useState } from 'react';
import type { ReactElement, ReactNode } from 'react';
import { PAGE_ROWS, SUMMARY_ROWS } from '../common/answers';
import type { ListedJob, Stage, Wait } from '../common/answers';
import { useRead, useRefresh } from './api';
import type { Read } from './api';
import { count, plural } from './format';
import { Pages, useSkip } from './Pages';
import { Empty, Excerpt, Grid, Listing, Loaded, Name, Panel, StateBadge, Time } from './parts';
import { useParams, useTitle } from './routes';
import type { Params } from './routes';
import { errorOf, Names } from './Steps';

/** An empty `step` stands for jobs that have done none. */
type Filter = Record<'queue' | 'step' | 'wait' | 'kind', string | undefined>;

const FIRST_PAGE: Params = { after: undefined, after_group: undefined };
const NO_FILTER: Filter = { queue: undefined, step: undefined, wait: undefined, kind: undefined };

/** To count reads all long jobs, so it is not repeated as often as the other reads. */
const COUNT_EVERY_MS = 10_000;

const KINDS = { event: 'An event', any: 'One of several events', sleep: 'The end of a sleep', retry: 'A step\'s next try', none: 'Nothing' };

function WaitsFor({ wait: { wait_kind, wait_names } }: { wait: Wait }): ReactElement {
  if (wait_kind === null) return <span className="faint">no wait</span>;
  const words = { event: 'event', any: 'event', sleep: 'sleep', retry: 'next try of' }[wait_kind];
  return <span><span className={wait_kind === 'retry' ? 'alarming' : 'faint'}>{words}</span> <Names names={wait_names} /></span>;
}

const filterOf = ({ queue, last_step, wait_kind, wait_names }: Stage): Filter => ({ queue, step: last_step ?? '', wait: wait_names?.[0], kind: wait_kind ?? 'none' });

function Stages({ filter }: { filter: Filter }): ReactNode {
  const [, change] = useParams();

  // The counts ignore the filter, so that they stay in place when one is chosen.
  const read = useRead('stages', { all: '1', skip: useSkip('stages', SUMMARY_ROWS) }, COUNT_EVERY_MS);
  if (read.data?.length === 0) return <Pages name="stages" />;
  const stages = read.data ?? [];
  const total = stages[0]?.total;
  const note = total === undefined ? 'Counting…'
    : <>{plural(total, 'long job')}, including dead ones, counted <Time at={new Date(read.dataUpdatedAt).toISOString()} />. Choose a line to list its jobs.</>;
  return (
    <Panel title="Where they stand" note={note}>
      <Loaded read={read} height={120}>{() => (
        <div className="reasons stages">
          {stages.map((stage) => {
            const isChosen = JSON.stringify(filterOf(stage)) === JSON.stringify(filter);
            return (
              <UnstyledButton key={JSON.stringify([filterOf(stage), stage.wait_names])} aria-pressed={isChosen}
                onClick={() => change({ ...isChosen ? NO_FILTER : filterOf(stage), ...FIRST_PAGE })}>
                <b>{count(stage.count)}</b> <span><Name name={stage.queue} /></span>{' '}
                <span>{stage.last_step === null ? <span className="faint">no step yet</span> : <><span className="faint">after</span> <Name name={stage.last_step} /></>}</span>{' '}
                <WaitsFor wait={stage} />
              </UnstyledButton>
            );
          })}
        </div>
      )}</Loaded>
      {stages[0] && <Pages name="stages" total={stages[0].stages} rows={SUMMARY_ROWS} />}
    </Panel>
  );
}

function Filters({ filter }: { filter: Filter }): ReactElement {
  const [, change] = useParams();
  const refresh = useRefresh();
  const [typed, setTyped] = useState(filter);
  const field = (name: keyof Filter, label: string, more: object = {}): ReactElement => (
    <TextInput type="search" size="xs" label={label} value={typed[name] ?? ''} {...more}
      onChange={(event) => setTyped({ ...typed, [name]: event.target.value || undefined })} />
  );
  return (
    <form role="search" className="filters" onSubmit={(event) => {
      event.preventDefault();
      if (JSON.stringify(typed) === JSON.stringify(filter)) void refresh();
      else change({ ...typed, ...FIRST_PAGE });
    }}>
      {field('queue', 'Queue')}
      {field('step', 'Last step', { 'data-search': true })}
      <NativeSelect size="xs" label="Waits for" value={typed.kind ?? ''}
        data={[{ label: 'Anything', value: '' }, ...Object.entries(KINDS).map(([value, label]) => ({ label, value }))]}
        onChange={(event) => change({ ...typed, kind: event.target.value || undefined, ...FIRST_PAGE })} />
      {field('wait', 'Name of the wait')}
      <Button type="submit" variant="default" size="xs">Filter</Button>
      {filter.step === '' && (
        <Group w="100%">
          <Pill withRemoveButton removeButtonProps={{ 'aria-label': 'Remove the filter on the step', 'aria-hidden': false, 'tabIndex': 0 }}
            onRemove={() => change({ step: undefined, ...FIRST_PAGE })}>No step yet</Pill>
        </Group>
      )}
    </form>
  );
}

/** A message that has failed once counts as retrying whenever it waits, which would mislead here. */
function JobState({ job: { state, wait_kind } }: { job: ListedJob }): ReactElement {
  if (state === null) return <Badge color="gray">gone</Badge>;
  if (wait_kind === null || (state !== 'delayed' && state !== 'retrying')) return <StateBadge state={state} />;
  return wait_kind === 'retry' ? <StateBadge state="retrying" /> : <Badge color="cyan">waiting</Badge>;
}

function Job({ job }: { job: ListedJob }): ReactElement {
  return (
    <>
      <Excerpt queue={job.queue} id={job.message_id} text={job.excerpt} />
      <Text size="xs" c="dimmed" className="excerpt"><bdi className="clipped">{job.queue}{job.consumer_group && ` / ${job.consumer_group}`}</bdi></Text>
      <div className="narrow">{job.last_step !== null && <><span className="faint">after</span> <Name name={job.last_step} />, </>}<WaitsFor wait={job} /></div>
      {job.wait_kind === 'retry' && <div className="excerpt"><bdi className="alarming clipped">Try {count(job.tries)}: {errorOf(job)}</bdi></div>}
    </>
  );
}

function List({ jobs, isFiltered }: { jobs: ListedJob[]; isFiltered: boolean }): ReactElement {
  const [{ after }, change] = useParams();
  const page = jobs.slice(0, PAGE_ROWS);
  const last = page.at(-1);
  const hasMore = jobs.length > PAGE_ROWS;
  return (
    <div className="jobs">
      {!last ? <Empty>{after ? 'This page has no jobs any more.' : isFiltered ? 'No long job matches.' : 'No job has a step, a sleep or a wait in the queues that this role may read.'}</Empty> : (
        <Grid rows={page} keyOf={(row) => row.message_id + row.consumer_group} columns={[
          { title: 'State', cell: (row) => <JobState job={row} /> },
          { title: 'Job', is: ['filling'], cell: (row) => <Job job={row} /> },
          { title: 'Last step', is: ['wide'], cell: (row) => <Name name={row.last_step} /> },
          { title: 'Done', is: ['number', 'wide'], cell: (row) => <Time at={row.last_step_at} /> },
          { title: 'Waits for', is: ['wide'], cell: (row) => <div className="wait"><WaitsFor wait={row} /></div> },
          { title: 'Until', is: ['number', 'wide'], cell: (row) => <Time at={row.waits_until} none={row.wait_kind === null ? '–' : 'no timeout'} /> },
        ]} />
      )}
      {(hasMore || after) && (
        <Group component="nav" aria-label="Pages" gap="xs" justify="flex-end" mt="sm">
          <Button variant="default" size="xs" disabled={!after} onClick={() => change(FIRST_PAGE)}>First</Button>
          <Button variant="default" size="xs" disabled={!hasMore} onClick={() => change({ after: last?.message_id, after_group: last?.consumer_group })}>Next</Button>
        </Group>
      )}
    </div>
  );
}

function Lists({ filter, read }: { filter: Filter; read: Read<ListedJob[] | null> }): ReactElement {
  return (
    <>
      <Stages filter={filter} />
      <Panel title="Long jobs" note="Unfinished jobs with steps, sleeps or events, in the order of their ids. A filter takes a whole name.">
        <Filters key={JSON.stringify(filter)} filter={filter} />
        <Loaded read={read} height={300}>{(jobs) => jobs && <List jobs={jobs} isFiltered={Object.values(filter).some((value) => value !== undefined)} />}</Loaded>
      </Panel>
    </>
  );
}

export function LongJobs(): ReactElement {
  const [{ queue, step, wait, kind, after, after_group }] = useParams();
  const filter = { queue, step, wait, kind };

  // Without a name to look up, these two filters may read all long jobs, and so get more time.
  const all = kind !== undefined || step === '' ? '1' : undefined;
  const read = useRead('long-jobs', { ...filter, after, after_group, all });
  useTitle('Long jobs');
  return (
    <Stack>
      <VisuallyHidden><Title order={1}>Long jobs</Title></VisuallyHidden>
      {read.data !== null ? <Lists filter={filter} read={read} /> : (
        <Panel title="Long jobs">
          <Text size="sm" mb="sm">This list needs the extension qlog_jobs. A superuser installs it.</Text>
          <Listing label="SQL">CREATE EXTENSION qlog_jobs SCHEMA qlog; -- or the schema that qlog is in</Listing>
        </Panel>
      )}
    </Stack>
  );
}
