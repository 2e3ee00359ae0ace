// The steps of a long job on a time line, what it waits for, and the actions that let it go on.
import { Badge, Button, Group, Text, TextInput } from '@mantine/core';
import { useState } from 'react';
import type { ReactElement, ReactNode } from 'react';
import { PAGE_ROWS } from '../common/answers';
import type { Queue, Timeline, TimelineRecord, Wait } from '../common/answers';
import type { Payload } from '../common/requests';
import { ActionDialog, useDialog } from './ActionDialog';
import { useRead } from './api';
import { faultOf, PayloadField } from './dialogs';
import { count, duration, local, plural } from './format';
import { Loaded, Moment, Name, NextTime, Panel, Time, WhyNot } from './parts';
import { pauseNote } from './pauses';
import { useParams } from './routes';

interface Of { queue: Queue; id: string; job: Timeline }

/** The answers of job_send with which the job gets nothing. */
const REFUSALS: Record<string, string> = {
  duplicate: 'the job already has an event of this name',
  late: 'the wait has timed out',
  over: 'the job is over',
  unknown: 'the job is gone',
};

const COLOURS: Record<string, string> = { 'done': 'teal', 'waiting': 'cyan', 'timed out': 'yellow', 'retrying': 'orange', 'failed': 'red', 'dead': 'red' };

export const waitsForEvent = ({ wait_kind }: Wait): boolean => wait_kind === 'event' || wait_kind === 'any';

/** The names in a wait, of which any one ends it. */
export function Names({ names }: { names: string[] | null }): ReactNode {
  return names?.map((name, i) => <span key={name}>{i > 0 && ' or '}<b><Name name={name} /></b></span>);
}

export const errorOf = ({ error_class, error }: Pick<TimelineRecord, 'error_class' | 'error'>): string => [error_class, error].filter(Boolean).join(': ');

function SendDialog({ queue, id, job }: Of): ReactElement {
  const awaited = waitsForEvent(job) ? job.wait_names ?? [] : [];

  // Among several events none is preset, because each takes the job down another path.
  const [name, setName] = useState(awaited.length === 1 ? awaited[0] ?? '' : '');
  const [payload, setPayload] = useState<Payload>({ format: 'json', text: 'true' });
  const action = { kind: 'send', queue: queue.queue, id, group: job.consumer_group, name, payload: payload.text } as const;
  const wakes = awaited.includes(name);
  const sent = wakes ? `The event was sent.${pauseNote(queue, [job.consumer_group])}` : 'The event was sent. The job gets it if it comes to wait for this name.';
  const hint = name === '' ? 'Choose the event first.' : !wakes && 'The job does not wait for this event now, so it will not wake.';
  return (
    <ActionDialog title="Send an event" action={name === '' || faultOf(payload) ? null : action} verb={() => 'Send'}
      unchanged={({ answer = '' }) => REFUSALS[answer]} done={({ answer }) => (answer === 'dead' ? 'The job is a dead letter. It gets the event after a redrive.' : sent)}>
      <TextInput label="Name" description={hint} inputWrapperOrder={['label', 'input', 'description']} value={name} onChange={(event) => setName(event.target.value)} />
      {awaited.length > 1 && (
        <Group gap={6} role="group" aria-label="Awaited events">
          {awaited.map((each) => <Button key={each} size="compact-sm" maw="100%" variant={each === name ? 'filled' : 'default'} onClick={() => setName(each)}>{each}</Button>)}
        </Group>
      )}
      <PayloadField payload={payload} onChange={setPayload} />
    </ActionDialog>
  );
}

function RestartDialog({ queue, id, job }: Of): ReactElement {
  return (
    <ActionDialog title="Start afresh" action={{ kind: 'restart', queue: queue.queue, id, group: job.consumer_group }} danger verb={() => 'Repeat all steps'}
      unchanged={({ touched }) => touched === 0 && 'the job is no dead letter any more'} done={() => `The job starts afresh.${pauseNote(queue, [job.consumer_group])}`}
      effect={() => <>The job forgets its events and <b>{plural(job.steps, 'step')}</b>, whose rows stay. A redrive would go on after its last step instead.</>} />
  );
}

function Waiting({ job: { wait_names, waits_until, wait_kind } }: { job: Timeline }): ReactNode {
  return wait_kind !== null && (
    <Text size="sm" mb="sm">
      {{ sleep: 'It sleeps in', event: 'It waits for the event', any: 'It waits for the event', retry: 'It waits for the next try of' }[wait_kind]} <Names names={wait_names} />
      {waits_until === null ? ', without a timeout' : <> until <span className="unbroken">{local(waits_until)} (<Time at={waits_until} />)</span></>}.
    </Text>
  );
}

/** What has become of a record, or when something will. */
function Course({ record }: { record: TimelineRecord }): ReactElement {
  const { state, tries, deadline, recorded_at, ended_at, winner } = record;
  const seconds = ended_at === null ? 0 : (Date.parse(ended_at) - Date.parse(recorded_at)) / 1000;
  const facts = [
    tries !== null && (tries > 1 || state !== 'done') && `${count(tries)} ${tries === 1 ? 'try' : 'tries'}`,
    winner !== null && <><Name name={winner} /> came first</>,
    seconds >= 0.01 && `ended after ${duration(seconds)}`,
    state === 'retrying' && <>next try <NextTime at={deadline} /></>,
    state === 'waiting' && deadline !== null && <>{record.kind === 'sleep' ? 'ends' : 'times out'} <Time at={deadline} /></>,
    state === 'failed' && 'it is not tried again',
    state === 'dead' && 'a redrive gives it new tries',
  ].filter(Boolean);
  return <span className="faint">{facts.map((fact, i) => <span key={i}>{i > 0 && ' · '}{fact}</span>)}</span>;
}

function Entry({ record, previous }: { record: TimelineRecord; previous?: TimelineRecord }): ReactElement {
  const { kind, name, state, result, recorded_at, failed_at, events } = record;
  const colour = COLOURS[state] ?? 'gray';
  return (
    <Moment at={recorded_at} after={previous?.recorded_at} colour={colour}>
      <div className="titled">
        <span><span className="faint">{kind === 'any' ? 'event' : kind}</span> <Names names={events ?? [name]} /></span>
        {state !== 'done' && <Badge color={colour}>{state}</Badge>}
        <Course record={record} />
      </div>
      {failed_at !== null && <bdi className="alarming mono prose"><span className="faint">{local(failed_at)}</span> {errorOf(record) || 'The try has failed.'}</bdi>}
      {result !== null && result !== 'null' && <bdi className="mono clipped" title={result}>{result}</bdi>}
    </Moment>
  );
}

function Pager({ skip, total }: { skip: number; total: number }): ReactNode {
  const [, change] = useParams();
  const button = (label: string, to: number, enabled: boolean): ReactElement =>
    <Button variant="default" size="xs" disabled={!enabled} onClick={() => change({ skip: to > 0 ? String(to) : undefined })}>{label}</Button>;
  const oldest = total - PAGE_ROWS;
  return (skip > 0 || oldest > 0) && (
    <Group component="nav" aria-label="Pages of records" gap="xs" mb="sm">
      {button('Oldest', oldest, skip < oldest)}
      {button('Older', Math.min(skip + PAGE_ROWS, oldest), skip < oldest)}
      {button('Newer', skip - PAGE_ROWS, skip > 0)}
      {button('Newest', 0, skip > 0)}
    </Group>
  );
}

function Tools({ queue, id, job }: Of): ReactNode {
  const open = useDialog();
  const { may } = queue;
  if (job.state === 'done') return null;
  if (!may.push && !may.pop && !may.manage) return <WhyNot needs="push, pop or manage">send an event</WhyNot>;
  return (
    <Group gap="xs">
      {job.state === 'dead' && may.manage && (
        <Button size="xs" variant="default" onClick={() => open(<RestartDialog queue={queue} id={id} job={job} />)}>Start afresh</Button>
      )}
      <Button size="xs" variant={waitsForEvent(job) ? 'filled' : 'default'} onClick={() => open(<SendDialog queue={queue} id={id} job={job} />)}>Send an event</Button>
    </Group>
  );
}

function StepsPanel({ queue, id, job, skip }: Of & { skip: number }): ReactElement {
  const { records, total } = job;
  const part = records[0] && records.length < total ? `${count(records[0].number)} to ${count(records.at(-1)?.number)} of ` : '';
  const note = <>{part}{plural(total, 'record')}, the oldest first{queue.groups.length > 1 && <>, in the group <Name name={job.consumer_group} /></>}</>;
  return (
    <Panel title="Steps" tools={<Tools queue={queue} id={id} job={job} />} note={note}>
      <Waiting job={job} />
      <Pager skip={skip} total={total} />
      <ol className="timeline">{records.map((record, i) => <Entry key={record.number} record={record} previous={records[i - 1]} />)}</ol>
    </Panel>
  );
}

/** Shows nothing for a job without records. */
export function StepsOf({ queue, id }: { queue: Queue; id: string }): ReactElement {
  const [{ skip }] = useParams();
  return (
    <Loaded read={useRead('timelines', { queue: queue.queue, id, skip })} height={skip ? 300 : 0}>
      {(jobs) => jobs?.map((job) => <StepsPanel key={job.consumer_group} queue={queue} id={id} job={job} skip={Number(skip ?? 0)} />)}
    </Loaded>
  );
}
