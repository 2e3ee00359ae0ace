// What has failed in all queues since a time: the errors, the jobs of one error, and their retry.
import { Alert, Badge, Button, Group, Stack, Text, TextInput, Title, VisuallyHidden } from '@mantine/core';
import { useQueryClient } from '@tanstack/react-query';
import { useState } from 'react';
import type { ReactElement } from 'react';
import type { FailedJob, FailureGroup, QueueOfFailure } from '../common/answers';
import { ActionDialog, useDialog } from './ActionDialog';
import { useReadOnRequest } from './api';
import { count, local, partOf, plural } from './format';
import { Pages, useSkip } from './Pages';
import { Count, Empty, Excerpt, Go, Grid, Loaded, Name, Panel, Time, WhyNot } from './parts';
import { to, useParams, useTitle } from './routes';

const PERIODS = { 'Last hour': 1, 'Last 12 hours': 12, 'Last 24 hours': 24, 'Last 7 days': 168 };

/** The value of `since` in the address that asks for all dead letters. */
const EVER = 'ever';

/** The filters of the address. Each link and the retry keep all of them. */
interface Filters { since: string; text?: string; error: string; queue?: string }

const timeOf = (since: string): string | undefined => (since === EVER ? undefined : since);
const periodOf = (since: string): string => (since === EVER ? 'of any age' : `since ${local(since)}`);
const lettersIn = (queues: QueueOfFailure[]): number => queues.reduce((sum, row) => sum + row.letters, 0);

function ErrorText({ error }: { error: string }): ReactElement {
  return error === '' ? <span className="faint">No reason was given</span> : <bdi className="prose">{error}</bdi>;
}

function Scope({ filters: { since, text } }: { filters: Filters }): ReactElement {
  return <>{periodOf(since)}{text !== undefined && <>, whose error contains <b><Name name={text} /></b></>}</>;
}

function Period({ since }: { since?: string }): ReactElement {
  const [, change] = useParams();
  const client = useQueryClient();
  const [typed, setTyped] = useState(since === undefined || since === EVER ? '' : local(since).replace(' ', 'T'));

  // Whoever asks wants to see the present, not an answer that the page has kept.
  function show(next: string): void {
    void client.invalidateQueries({ queryKey: ['read'], refetchType: next === since ? 'active' : 'none' });
    change({ since: next, error: undefined, queue: undefined, page: undefined });
  }
  const hoursAgo = (hours: number): string => new Date(Date.now() - hours * 3_600_000).toISOString();
  return (
    <Group component="form" gap="xs" align="flex-end" onSubmit={(event) => {
      event.preventDefault();
      show(new Date(typed).toISOString());
    }}>
      {Object.entries(PERIODS).map(([label, hours]) => (
        <Button key={label} variant="default" size="xs" onClick={() => show(hoursAgo(hours))}>{label}</Button>
      ))}
      <Button variant="default" size="xs" mr="auto" onClick={() => show(EVER)}>Any time</Button>
      <TextInput type="datetime-local" step={1} max="9999-12-31T23:59" size="xs" required withAsterisk={false}
        label={`Since, in ${Intl.DateTimeFormat().resolvedOptions().timeZone}`}
        value={typed} onChange={(event) => setTyped(event.target.value)} />
      <Button type="submit" size="xs">Show</Button>
    </Group>
  );
}

function Retried({ jobs, queues }: { jobs: number; queues: QueueOfFailure[] }): ReactElement {
  const retried = queues.filter((row) => row.may_retry && row.intact > 0);
  const denied = queues.filter((row) => !row.may_retry);
  const intact = retried.reduce((sum, row) => sum + row.intact, 0);
  const damaged = lettersIn(queues) - lettersIn(denied) - intact;
  return (
    <Stack gap="xs">
      <div>
        <b>{plural(jobs, 'dead letter')}</b> in <b>{plural(retried.length, 'queue')}</b> will go back to the group that
        failed, with fresh attempts. Jobs that die after this count stay dead.
      </div>
      <div className="counted" role="group" aria-label="Queues of the retry" tabIndex={0}>
        <Grid rows={retried} columns={[
          { title: 'Queue', is: ['main'], cell: (row) => (
            <div className="titled">
              <Name name={row.queue} />
              {row.is_paused && <Badge color="yellow">pops paused</Badge>}
              {row.has_paused_group && <Badge color="yellow">group paused</Badge>}
            </div>
          ) },
          { title: 'Jobs', is: ['number'], cell: (row) => <Count n={row.jobs ?? 0} /> },
        ]} />
      </div>
      {denied.length > 0 && (
        <Alert color="yellow" role="note" p="sm">
          This leaves out {plural(lettersIn(denied), 'dead letter')} in {plural(denied.length, 'queue')} on which this
          role lacks the privilege manage.
        </Alert>
      )}
      {damaged > 0 && <Alert color="yellow" role="note" p="sm">This leaves out {plural(damaged, 'damaged letter')}.</Alert>}
    </Stack>
  );
}

function RetryDialog({ filters }: { filters: Filters }): ReactElement {
  const { since, error, queue } = filters;
  return (
    <ActionDialog title="Retry all" action={{ kind: 'retry-failures', ...filters, since: timeOf(since) }} needsMessages
      verb={(n) => `Retry ${plural(n, 'job')}`}
      done={({ touched }) => `${plural(touched, 'job')} ${touched === 1 ? 'was' : 'were'} retried.`}
      unchanged={({ touched }) => touched === 0 && 'these dead letters are gone'}
      effect={(n, { queues = [] }) => <Retried jobs={n} queues={queues} />}>
      <Text size="sm" className="alarming"><ErrorText error={error} /></Text>
      <Text size="sm">Dead letters {queue !== undefined && <>in <b><Name name={queue} /></b>, </>}<Scope filters={filters} /></Text>
    </ActionDialog>
  );
}

function MostIn({ group: { queues, most_in } }: { group: FailureGroup }): ReactElement {
  return (
    <Text size="xs" c="dimmed">
      in {most_in.map((queue, i) => <span key={queue}>{i > 0 && ', '}<bdi className="prose">{queue}</bdi></span>)}
      {queues > most_in.length && ` and ${count(queues - most_in.length)} more`}
    </Text>
  );
}

function ErrorFilter({ given = '' }: { given?: string }): ReactElement {
  const [, change] = useParams();
  const [text, setText] = useState(given);
  return (
    <Group component="form" role="search" gap="xs" align="flex-end" onSubmit={(event) => {
      event.preventDefault();
      change({ text: text || undefined, page: undefined });
    }}>
      <TextInput type="search" size="xs" label="Error contains" data-search value={text} onChange={(event) => setText(event.target.value)} />
      <Button type="submit" variant="default" size="xs">Filter</Button>
    </Group>
  );
}

function Errors({ since, text }: { since: string; text?: string }): ReactElement {
  const read = useReadOnRequest('failures', { since: timeOf(since), text, skip: useSkip('page') });
  const unread = `This role may not read these errors${text ? ', so the filter has not searched them' : ''}.`;
  return (
    <Loaded read={read} height={200}>{({ groups, letters, total }) => {
      return (
        <Panel title="Errors" tools={<ErrorFilter key={text} given={text} />}
          note={`${plural(letters, 'dead letter')} ${periodOf(since)}, with ${plural(total, 'error')}. A # stands for a long number or a UUID.`}>
          {letters === 0 ? <Empty>No queue that this role can see has such a dead letter.</Empty> : (
            <Grid rows={groups} columns={[
              { title: 'Jobs', is: ['number'], cell: (row) => <b>{count(row.letters)}</b> },
              { title: 'Error', is: ['filling'], cell: (row) => (
                <>
                  {row.error === null ? <span className="faint">{unread}</span> : (
                    <Text size="sm" lineClamp={3}>
                      <Go href={to('failures', { since, text, error: row.error })}><ErrorText error={row.error} /></Go>
                    </Text>
                  )}
                  <MostIn group={row} />
                </>
              ) },
              { title: 'Queues', is: ['number', 'wide'], cell: (row) => <Count n={row.queues} /> },
              { title: 'First', is: ['number', 'wide'], cell: (row) => <Time at={row.first_at} /> },
              { title: 'Last', is: ['number'], cell: (row) => <Time at={row.last_at} /> },
            ]} />
          )}
          <Pages name="page" total={total} />
        </Panel>
      );
    }}</Loaded>
  );
}

function Newest({ jobs }: { jobs: FailedJob[] }): ReactElement {
  return (
    <Grid rows={jobs} columns={[
      { title: 'Job', is: ['filling'], cell: ({ queue, message_id, excerpt, error }) => (
        <>
          {message_id !== null && <Excerpt queue={queue} id={message_id} text={excerpt} />}
          <div className="excerpt"><bdi className="alarming clipped">{error}</bdi></div>
        </>
      ) },
      { title: 'Queue', is: ['wide'], cell: (row) => <Name name={row.queue} /> },
      jobs.some((row) => row.consumer_group) &&
        { title: 'Group', is: ['wide'], cell: (row) => <Name name={row.consumer_group} /> },
      { title: 'Died', is: ['number'], cell: (row) => <Time at={row.died_at} /> },
    ]} />
  );
}

function OneError({ filters }: { filters: Filters }): ReactElement {
  const { since, text, error, queue } = filters;
  const open = useDialog();
  const read = useReadOnRequest('failed-jobs', { ...filters, since: timeOf(since), skip: useSkip('page') });
  return (
    <Loaded read={read} height={300}>{({ queues, newest }) => {
      const chosenQueues = queues.filter((row) => queue === undefined || row.queue === queue);
      const mayRetry = chosenQueues.some((row) => row.may_retry);
      const chosen = lettersIn(chosenQueues);
      return (
        <>
          <Panel title="One error" note={<Go href={to('failures', { since, text })}>Back to all errors</Go>}
            tools={mayRetry &&
              <Button size="xs" onClick={() => open(<RetryDialog filters={filters} />)}>{queue === undefined ? 'Retry all' : 'Retry all in this queue'}</Button>}>
            <Text size="sm" fw={600} className="alarming"><ErrorText error={error} /></Text>
            <Text size="sm" mb="xs">
              {plural(lettersIn(queues), 'dead letter')} in {plural(queues.length, 'queue')}, <Scope filters={filters} />
            </Text>
            {queues.length > 0 && (
              <div className="counted">
                <Grid rows={queues} marked={(row) => row.queue === queue} columns={[
                  { title: 'Queue', is: ['main'], cell: (row) => (
                    <Go href={to('failures', { ...filters, queue: row.queue === queue ? undefined : row.queue })}>
                      <Name name={row.queue} />
                    </Go>
                  ) },
                  { title: 'Jobs', is: ['number'], cell: (row) => <Count n={row.letters} /> },
                  { title: 'Last', is: ['number'], cell: (row) => <Time at={row.last_at} /> },
                ]} />
              </div>
            )}
            {chosen > 0 && !mayRetry && <WhyNot needs="manage">retry them</WhyNot>}
          </Panel>
          {newest.length === 0 ? <Pages name="page" /> : (
            <Panel title="Newest dead letters"
              note={<>{partOf(newest.length, chosen, 'job')}{queue !== undefined && <> in <Name name={queue} /></>}</>}>
              <Newest jobs={newest} />
              <Pages name="page" total={chosen} />
            </Panel>
          )}
        </>
      );
    }}</Loaded>
  );
}

export function Failures(): ReactElement {
  const [{ since, error, queue, text }] = useParams();
  useTitle('Failures');
  return (
    <Stack>
      <VisuallyHidden><Title order={1}>Failures</Title></VisuallyHidden>
      <Panel title="What has failed?"
        note="Choose a period to see the jobs that have died in it, in all queues. Only dead letters are counted.">
        <Period key={since} since={since} />
      </Panel>
      {since !== undefined && (error === undefined
        ? <Errors since={since} text={text} />
        : <OneError filters={{ since, text, error, queue }} />)}
    </Stack>
  );
}
