// The forms and the words of each action.
import { Alert, Button, Checkbox, Group, Radio, SegmentedControl, SimpleGrid, Text, Textarea, TextInput } from '@mantine/core';
import { useState } from 'react';
import type { ReactElement, ReactNode } from 'react';
import type { Content, Copy, Job, Lease, Queue, Unaffected } from '../common/answers';
import type { Filter, Payload, State, Target } from '../common/requests';
import { ActionDialog, useDialog } from './ActionDialog';
import { useRead } from './api';
import { count, indented, local, plural } from './format';
import { Go, Name } from './parts';
import { pauseNote } from './pauses';
import { to, useParams } from './routes';

export type Change = 'run' | 'redrive' | 'reschedule' | 'reject' | 'delete';

const CHANGES: Record<Change, { title: string; verb: string; past: string; states: State[]; will: string }> = {
  run: { title: 'Run now', verb: 'Run', past: 'made due', states: ['delayed', 'retrying', 'paused'], will: 'will be due at once.' },
  redrive: { title: 'Redrive', verb: 'Redrive', past: 'redriven', states: ['dead'], will: 'will go back to the group that failed, with fresh attempts, behind the messages that wait.' },
  reschedule: { title: 'Reschedule', verb: 'Reschedule', past: 'rescheduled', states: ['ready', 'leased', 'retrying', 'delayed', 'dead'], will: 'will wait until then.' },
  reject: {
    title: 'Make a dead letter', verb: 'Give up', past: 'moved to the dead letters', states: ['ready', 'leased', 'retrying', 'delayed', 'paused'],
    will: 'will be moved to the dead letters, with the payload and the last error.',
  },
  delete: { title: 'Delete', verb: 'Delete', past: 'deleted', states: ['ready', 'leased', 'retrying', 'delayed', 'paused', 'dead'], will: 'will be deleted for good.' },
};

/** To delete a leased message is to cancel its job. */
const wordsOf = (kind: Change, state: State): Omit<(typeof CHANGES)[Change], 'states'> => (kind !== 'delete' || state !== 'leased' ? CHANGES[kind] : {
  title: 'Cancel job', verb: 'Cancel', past: 'cancelled',
  will: 'will be deleted for good. The server or the runner then signals the handler, whose rows do not commit.',
});

const messages = (n: number): string => plural(n, 'message');

export const mayChange = ({ may }: Queue, state: State): boolean => may.manage || (may.pop && state !== 'dead');

/** The reason for which a queue's messages lack the button "Make a dead letter", if they do. */
export function whyNoLetters({ options, groups }: Queue, state: State): string | false {
  if (state === 'dead') return false;
  if (groups.length === 0) return 'No message can become a dead letter, because the queue has no consumer group.';
  return options.dead_letters === false && 'No message can become a dead letter, because the queue keeps none.';
}

/** A delayed push, and a dead letter that was rescheduled, get their position when they fall due. */
export const isEarly = ({ state, position }: Copy): boolean => state === 'delayed' && position === null;

export const TOO_EARLY = 'A message that has not entered its partition cannot become a dead letter before it is due.';

export const isNarrowed = ({ group, key, id, text, reason }: Filter): boolean => [group, key, id, text, reason].some((each) => each !== undefined);

/** Whoever has changed a handler may want to wake its jobs, so that they run the new code. */
function Exceptions({ kind, unaffected: { waiting, due, early = 0 }, onWake }: { kind: Change; unaffected: Unaffected; onWake: () => void }): ReactNode {
  return (waiting !== 0 || due + early > 0) && (
    <Alert color="yellow" role="note" p="sm">
      {early > 0 && <Text size="sm"><b>{messages(early)}</b> {early === 1 ? 'is' : 'are'} left out. {TOO_EARLY}</Text>}
      {due > 0 && <Text size="sm"><b>{messages(due)}</b> {due === 1 ? 'is' : 'are'} due already, and will not run any sooner.</Text>}
      {waiting === null && <Text size="sm">If long jobs that sleep or wait for an event are among them, those will wake and go back to their wait.</Text>}
      {waiting !== null && waiting > 0 && (
        <>
          <Text size="sm">
            <b>{plural(waiting, 'long job')}</b> {waiting === 1 ? 'is' : 'are'} left out. A job that sleeps or waits for an event
            {kind === 'reschedule' && ' beyond that time'} would only go back to its wait. You can send an event on the job's page.
          </Text>
          <Button mt="xs" size="xs" variant="default" onClick={onWake}>Include {count(waiting)} anyway</Button>
        </>
      )}
    </Alert>
  );
}

/** The groups whose messages an action changes, unless it may be all. All groups may share a delayed message. */
function groupsOf({ filter: { state, group }, picked }: Target): (string | null)[] | undefined {
  if (state === 'delayed') return undefined;
  return picked?.map((row) => row.group) ?? (group === undefined ? undefined : [group]);
}

function amongGroups(kind: Change, { state }: Filter): string {
  const shared = state === 'delayed' && kind !== 'reject' ? ' But one that is delayed for all groups together counts once, and changes for them all.' : '';
  return ` A message counts once for each group, and the groups in which it does not match keep it as it is.${shared}`;
}

function ChangeDialog({ kind, queue, target, onDone }: { kind: Change; queue: Queue; target: Target; onDone?: () => void }): ReactElement {
  const { state } = target.filter;
  const { title, verb, past, will } = wordsOf(kind, state);
  const later = (seconds: number): string => local(Date.now() + 1000 * seconds).replace(' ', 'T');
  const [time, setTime] = useState(() => later(3600));
  const at = new Date(time);
  const [wakes, setWakes] = useState(false);
  const timing = { target, skip_unaffected: !wakes };
  const action = kind === 'run' ? { kind, ...timing } : kind === 'reject' ? { kind, target, skip_unaffected: true } : kind !== 'reschedule' ? { kind, target }
    : Number.isNaN(at.getTime()) ? null : { kind, ...timing, at: at.toISOString() };
  const woken = wakes ? ' A long job runs its handler from the top, and waits again unless the handler has changed.' : '';
  const paused = kind === 'run' || kind === 'redrive' ? pauseNote(queue, groupsOf(target)) : '';

  return (
    <ActionDialog title={title} action={action} danger={kind === 'delete'} needsMessages onDone={onDone}
      verb={(n) => `${verb} ${messages(n)}`} done={({ touched }) => `${messages(touched)} ${touched === 1 ? 'was' : 'were'} ${past}.${woken}${paused}`}
      unchanged={({ touched }) => touched === 0 && 'no message matches any more'}
      exceptions={(unaffected) => <Exceptions kind={kind} unaffected={unaffected} onWake={() => setWakes(true)} />}
      effect={(n) => (
        <>
          <b>{plural(n, `${state} message`)}</b> of <Name name={queue.queue} />{' '}
          {kind === 'reschedule' && at.getTime() < Date.now() ? 'will be due at once, because that time has passed.' : will}{woken}{paused}
          {state === 'leased' && ' A consumer may still be working on a leased message.'}
          {queue.groups.length > 1 && amongGroups(kind, target.filter)}
          {state === 'paused' && ' That ends the pause of the partition, whose later messages then run.'}
          {!target.picked && (
            <Text size="sm" mt={4}>Nothing is selected, so this applies to <b>{isNarrowed(target.filter) ? 'all that match the filter' : `all ${state} messages of the queue`}</b>.</Text>
          )}
        </>
      )}>
      {kind === 'reschedule' && (
        <Group gap="xs" align="flex-end">
          <TextInput type="datetime-local" step={1} label="Due at" description={Intl.DateTimeFormat().resolvedOptions().timeZone} value={time}
            error={action === null && 'Give a date and a time.'} onChange={(event) => setTime(event.target.value)} />
          {Object.entries({ 'in 5 min': 300, 'in 1 h': 3600, 'in 1 day': 86400 }).map(([label, seconds]) =>
            <Button key={label} variant="subtle" px="xs" onClick={() => setTime(later(seconds))}>{label}</Button>)}
        </Group>
      )}
    </ActionDialog>
  );
}

/** The buttons for what this role can do with messages in the target's state. The caller gives the reason for those that it does `without`, and shows `whyNoLetters`. */
export function ChangeButtons({ queue, target, without = [], disabled, onDone }: {
  queue: Queue; target: Target; without?: Change[]; disabled?: boolean; onDone?: () => void;
}): ReactNode {
  const open = useDialog();
  const { state } = target.filter;
  const absent = whyNoLetters(queue, state) ? [...without, 'reject'] : without;
  return mayChange(queue, state) && (Object.keys(CHANGES) as Change[]).filter((kind) => CHANGES[kind].states.includes(state) && !absent.includes(kind)).map((kind) => (
    <Button key={kind} size="xs" disabled={disabled} variant={kind === 'run' || kind === 'redrive' ? 'filled' : 'default'}
      className={kind === 'delete' && !disabled ? 'alarming' : undefined}
      onClick={() => open(<ChangeDialog kind={kind} queue={queue} target={target} onDone={onDone} />)}>
      {wordsOf(kind, state).title}
    </Button>
  ));
}

export function faultOf({ format, text }: Payload): string | undefined {
  if (format === 'hex') return /^(\s*[0-9a-f]{2})*\s*$/i.test(text) ? undefined : 'Write each byte as two hex digits.';
  try {
    JSON.parse(text);
    return undefined;
  } catch (error) {
    return `This is not JSON: ${(error as Error).message}`;
  }
}

export function PayloadField({ payload, onChange }: { payload: Payload; onChange: (payload: Payload) => void }): ReactElement {
  return (
    <Textarea label={payload.format === 'hex' ? 'Payload in hex' : 'Payload'} autosize minRows={4} maxRows={14} spellCheck={false} data-autofocus
      classNames={{ input: 'mono' }} value={payload.text} error={faultOf(payload)} onChange={(event) => onChange({ ...payload, text: event.target.value })} />
  );
}

const nothingPushed = ({ pushed }: Job): string | false => !pushed && 'the message or its queue is gone';

function Pushed({ queue, job, children }: { queue: string; job: Job; children: string }): ReactNode {
  const open = useDialog();
  return <>{children} <span onClickCapture={() => setTimeout(() => open(null))}><Go href={to('message', { queue, id: job.pushed })}>Follow it</Go></span></>;
}

export function CorrectDialog({ queue: { queue, groups }, id, state, copies, content, error }: {
  queue: Queue; id: string; state: 'dead' | 'retrying'; copies: Copy[]; content: Content; error: string | null;
}): ReactElement {
  const [payload, setPayload] = useState<Payload>({
    format: content.format, text: content.format === 'json' ? indented(content.text) : content.text.replace(/..(?!$)/g, '$& '),
  });
  const failed = copies.filter((copy) => copy.state === 'dead' || copy.state === 'retrying');
  const also = groups.map((group) => group.consumer_group).filter((name) => !failed.some((copy) => copy.consumer_group === name));
  const states = failed.map((copy, i) => <span key={i}>{i > 0 && ' and '}{copy.state} in the group <b><Name name={copy.consumer_group} /></b></span>);
  const lifetime = failed.some((copy) => copy.state === 'dead') ? 'It has no time to live in any group, because the job has died.'
    : 'It also keeps the end of its time to live, unless the job has died by then.';
  const [agreed, setAgreed] = useState(also.length === 0);
  const [, change] = useParams();
  const hasSteps = useRead('timelines', { queue, id }).data?.some((job) => job.steps > 0);
  return (
    <ActionDialog title="Correct and run" action={faultOf(payload) ? null : { kind: 'correct', queue, id, payload, also }} needsMessages withheld={!agreed}
      onDone={({ pushed }) => pushed && change({ corrected: pushed }, true)}
      verb={() => 'Run the corrected message'} done={(job) => <Pushed queue={queue} job={job}>The corrected message was pushed.</Pushed>}
      unchanged={({ pushed }) => !pushed && 'the job is running, or has left its queue. If it fails again, count again and confirm'}
      effect={(n) => (
        <>
          <b>{plural(n, 'failed message')}</b> will be replaced by this one, which gets a new id and goes behind the messages that wait.
          {groups.length > 1 && <> The job is {states}.</>}
          {' '}The new message keeps the partition, the priority, the headers and the dedup id. {lifetime}
        </>
      )}>
      {error !== null && <Text size="sm" lineClamp={4} className="alarming mono prose">{error}</Text>}
      <PayloadField payload={payload} onChange={setPayload} />
      {hasSteps && <Alert color="yellow" title="The steps would be repeated">A corrected message is a new job, which begins at its first step.</Alert>}
      {also.length > 0 && (
        <Alert color="yellow" title="Other groups would do this job twice">
          A new message goes to every group, also to those that did not fail: {also.map((name, i) => <b key={name}>{i > 0 && ', '}<Name name={name} /></b>)}.
          {' '}{state === 'dead' ? 'Redrive' : 'Run now'} reaches only the group that failed, but cannot change the payload.
          <Checkbox mt="xs" label="Send it to them too" checked={agreed} onChange={(event) => setAgreed(event.target.checked)} />
        </Alert>
      )}
    </ActionDialog>
  );
}

export function RunAgainDialog({ queue, id }: { queue: Queue; id: string }): ReactElement {
  const { queue: name, groups } = queue;
  const names = groups.map(({ consumer_group: group }, i) => <b key={group}>{i > 0 && ', '}<Name name={group} /></b>);
  return (
    <ActionDialog title="Run again" action={{ kind: 'run-again', queue: name, id }} verb={() => 'Push it again'} unchanged={nothingPushed}
      done={(job) => <Pushed queue={name} job={job}>{`The job was pushed again.${pauseNote(queue)}`}</Pushed>}>
      <Text size="sm">
        This pushes a new message to <Name name={name} />, with the same payload, partition, priority and headers.
        It has a new id, no dedup id and no time to live, and is no member of a flow. A long job begins at its first step.{pauseNote(queue)}
      </Text>
      <Alert color="yellow" title="Every group gets the job" role="note">
        {groups.length > 1 ? <>These groups will all do it again: {names}.</> : 'Whatever the job has done, it will do again.'}
      </Alert>
    </ActionDialog>
  );
}

export function PurgeDialog({ queue: { queue, groups } }: { queue: Queue }): ReactElement {
  return (
    <ActionDialog title="Purge" action={{ kind: 'purge', queue }} danger needsMessages verb={(n) => `Delete ${messages(n)}`}
      done={({ touched }) => `${messages(touched)} ${touched === 1 ? 'was' : 'were'} deleted.`} unchanged={({ touched }) => touched === 0 && 'the messages are gone already'}
      effect={(n) => (
        <>
          <b>{messages(n)}</b> of <Name name={queue} /> will be deleted for good, <b>also running jobs, delayed messages and dead letters</b>. That ends the pauses of partitions. Later pushes stay.
          {groups.length > 1 && ' A message counts once for each group.'}
        </>
      )} />
  );
}

export function PushDialog({ queue }: { queue: string }): ReactElement {
  const [payload, setPayload] = useState<Payload>({ format: 'json', text: '{}' });
  const [key, setKey] = useState('');
  const [delay, setDelay] = useState('');
  const [headers, setHeaders] = useState('');
  const headersFault = headers && faultOf({ format: 'json', text: headers });
  const action = { kind: 'push', queue, payload, key: key || null, delay: delay || null, headers: headers || null } as const;

  return (
    <ActionDialog title="Push a message" action={faultOf(payload) || headersFault ? null : action} verb={() => 'Push'}
      done={(job) => <Pushed queue={queue} job={job}>The message was pushed.</Pushed>} unchanged={nothingPushed}>
      <SegmentedControl size="xs" w="fit-content" aria-label="Kind of payload" value={payload.format}
        data={[{ label: 'JSON', value: 'json' }, { label: 'Bytes', value: 'hex' }]}
        onChange={(format) => setPayload(format === 'hex' ? { format, text: '' } : { format: 'json', text: '{}' })} />
      <PayloadField payload={payload} onChange={setPayload} />
      <SimpleGrid cols={2}>
        <TextInput label="Partition" description="Optional" value={key} onChange={(event) => setKey(event.target.value)} />
        <TextInput label="Delay" description="Optional, such as 5 min" value={delay} onChange={(event) => setDelay(event.target.value)} />
      </SimpleGrid>
      <TextInput label="Headers" description="Optional JSON" classNames={{ input: 'mono' }} value={headers} error={headersFault}
        onChange={(event) => setHeaders(event.target.value)} />
    </ActionDialog>
  );
}

const SIDES = {
  pause: { pop: 'Pops: consumers find nothing, and messages pile up or expire', push: 'Pushes: they fail, with the transactions that make them', both: 'Both' },
  resume: { both: 'Both', pop: 'Only pops', push: 'Only pushes' },
};

export function PauseDialog({ queue: { queue, paused, groups }, kind }: { queue: Queue; kind: 'pause' | 'resume' }): ReactElement {
  const [side, setSide] = useState<'pop' | 'push' | 'both'>(kind === 'resume' ? (paused === 'push' ? 'push' : 'both') : paused === 'pop' ? 'push' : 'pop');
  const isSoAlready = (each: string): boolean => each !== 'both' && (paused === each || paused === 'both') === (kind === 'pause');
  const already = kind === 'pause' ? 'paused already' : 'not paused';
  const title = kind === 'pause' ? 'Pause' : 'Resume';
  const what = { pop: 'pops', push: 'pushes', both: 'pushes and pops' }[side];
  const staying = groups.filter((group) => group.paused).map(({ consumer_group: name }, i) => <b key={name}>{i > 0 && ', '}<Name name={name} /></b>);
  const stays = kind === 'resume' && side !== 'push' && staying.length > 0 && <>A group with a pause of its own stays paused: {staying}.</>;
  return (
    <ActionDialog title={title} action={{ kind, queue, side, skip_unaffected: true }} verb={() => `${title} ${what}`} done={() => <>The {what} were {kind}d. {stays}</>}
      effect={() => stays}
      unchanged={({ answer }) => answer === 'unchanged' && `the ${what} were ${already}`}>
      <Radio.Group label={<>What to {kind} in <Name name={queue} /></>} value={side} onChange={(value) => setSide(value as typeof side)}>
        {Object.entries(SIDES[kind]).map(([value, label]) => (
          <Radio key={value} mt="xs" value={value} label={label} disabled={isSoAlready(value)} description={isSoAlready(value) && `They are ${already}.`} />
        ))}
      </Radio.Group>
    </ActionDialog>
  );
}

export function EndBackOffDialog({ queue }: { queue: Queue }): ReactElement {
  return (
    <ActionDialog title="End the back-off" action={{ kind: 'end-back-off', queue: queue.queue }} verb={() => 'End the back-off'}
      done={({ touched }) => `The back-off was ended, and ${plural(touched, 'job')} made due.${pauseNote(queue)}`}
      effect={(n) => (
        <>
          This ends the back-offs of all groups and partitions of <Name name={queue.queue} />. The jobs that a service has refused, now <b>{count(n)}</b>, will
          be due at once. If the service still refuses, they begin another back-off. Other retries keep their waits, and a pause that someone has set stays.
        </>
      )} />
  );
}

interface OfKey { queue: Queue; partition: string; group?: string }

function KeyDialog({ queue, partition, group, kind }: OfKey & { kind: 'pause' | 'resume' }): ReactElement {
  const groups = queue.groups.length > 1 && (group === undefined ? ' in all groups' : <> in the group <b><Name name={group} /></b></>);
  const key = <>the partition <b><Name name={partition} empty="of the messages without one" /></b>{groups}</>;
  const action = { kind: `${kind}-key`, queue: queue.queue, key: partition, group } as const;
  const paused = pauseNote(queue, group === undefined ? undefined : [group]);
  return kind === 'pause' ? (
    <ActionDialog title="Pause the partition" action={action} verb={() => 'Pause the partition'} done={() => 'The partition was paused.'}
      unchanged={({ touched }) => touched === 0 && 'the partition was paused already'}
      effect={(n) => <>No job of {key} will start until you resume it. This holds back <b>{messages(n)}</b>, and those that are pushed later.</>} />
  ) : (
    <ActionDialog title="Resume the partition" action={action} needsMessages verb={() => 'Resume the partition'}
      done={({ touched }) => `The partition was resumed, and ${messages(touched)} made due.${paused}`}
      unchanged={({ touched }) => touched === 0 && 'no job of the partition is paused or waits for a retry any more'}
      effect={(n) => (
        <><b>{messages(n)}</b> of {key} will be due at once: the paused job, and each that waits for a retry, whatever its error.{paused}</>
      )} />
  );
}

/** Pauses a key, or resumes one that is paused, refused or waits for a retry. Without a group, that holds for all. It needs the privilege manage. */
export function KeyButton({ kind, ...key }: OfKey & { kind: 'pause' | 'resume' }): ReactNode {
  const open = useDialog();

  // No message of a numbered queue can hold a pause.
  return key.queue.may.manage && (kind === 'resume' || key.queue.options.numbered !== true) && (
    <Button size="compact-xs" variant="default" onClick={() => open(<KeyDialog kind={kind} {...key} />)}>{kind === 'pause' ? 'Pause partition' : 'Resume partition'}</Button>
  );
}

/** A lease whose pop has not committed ends only with its session. */
export function LeaseDialog({ queue, lease }: { queue: string; lease: Lease }): ReactElement {
  const session = lease.in_transaction;
  return (
    <ActionDialog title="End lease" action={{ kind: session ? 'terminate' : 'release', queue, lease: lease.lease_id ?? '0' }} danger={session} needsMessages
      verb={(n) => (session ? 'End the session' : `Give back ${messages(n)}`)}
      done={({ touched }) => `${messages(touched)} ${touched === 1 ? 'was' : 'were'} given back.`}
      unchanged={({ touched }) => touched === 0 && 'the lease had ended or changed meanwhile'}
      effect={(n) => <><b>{messages(n)}</b> will be delivered again. This does not count as a failure.</>}>
      <Text size="sm">
        {session
          ? 'The holder is still in its transaction. Its session must be terminated, which rolls back all its work.'
          : 'If the holder is still at work, it can no longer acknowledge, and the work may be done twice.'}
      </Text>
    </ActionDialog>
  );
}
