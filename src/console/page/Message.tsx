// One message: its state and error in each group, its history, its content, and its trace.
import { Alert, Button, Group, Paper, SimpleGrid, Stack, Text, Timeline, Title } from '@mantine/core';
import { useMutation } from '@tanstack/react-query';
import type { ReactElement, ReactNode } from 'react';
import { TRACE_EVENTS } from '../common/answers';
import type { Content, Copy, Message as Found, Queue, Timeline as Steps, TraceEvent } from '../common/answers';
import { useDialog } from './ActionDialog';
import { download, useIsStandby, useRead } from './api';
import type { Failure } from './api';
import { AttemptsOf } from './Attempts';
import { BlockersOf } from './Blockers';
import { ChangeButtons, CorrectDialog, isEarly, mayChange, RunAgainDialog, whyNoLetters } from './dialogs';
import type { Change } from './dialogs';
import { End } from './End';
import { FlowOf } from './Flows';
import { bytes, hexDump, indented, local, plural } from './format';
import { HolderOf } from './Holders';
import { OutcomeOf } from './Outcomes';
import { once } from './paging';
import { DiedAt, Empty, Go, Listing, Loaded, Name, NextTime, Panel, ProblemNote, StateBadge, Time, WhyNot } from './parts';
import { QueueFrame } from './QueueFrame';
import { to, useParams } from './routes';
import { keepsJobs } from './Search';
import { StepsOf, waitsForEvent } from './Steps';

interface Of { queue: Queue; id: string }

/** The long job, if it sleeps or waits for an event in all groups that the line of this copy stands for. Between the tries of a step it can be run. */
function sleeperOf(copy: Copy, copies: Copy[], jobs: Steps[]): Steps | undefined {
  if (copy.state !== 'delayed' && copy.state !== 'retrying') return undefined;
  const sleepers = (copy.shared === undefined ? [copy] : copies.filter((each) => each.shared === copy.shared))
    .map((each) => jobs.find((job) => job.consumer_group === each.consumer_group && job.wait_kind !== null && job.wait_kind !== 'retry'));
  return sleepers.includes(undefined) ? undefined : sleepers[0];
}

function whyNotRun(sleeper: Steps | undefined): string | undefined {
  if (!sleeper) return undefined;
  return waitsForEvent(sleeper) ? 'It cannot be run now, because it waits for an event. Send the event to let it go on.'
    : 'It cannot be run now, because it sleeps, and a sleep cannot be cut short.';
}

function CopyLine({ queue, id, copy, message: { copies, payload } }: Of & { copy: Copy; message: Found }): ReactElement {
  const open = useDialog();
  const steps = useRead('timelines', { queue: queue.queue, id });
  const sleeper = sleeperOf(copy, copies, steps.data ?? []);
  const { state, consumer_group: group, attempt, visible_at, last_error, died_at } = copy;
  const due = { leased: 'the lease ends', retrying: 'next attempt', delayed: 'due', ready: undefined, paused: undefined, dead: undefined }[state];
  const corrects = (state === 'dead' || state === 'retrying') && mayChange(queue, state) && queue.may.push && payload !== null;
  const without: Change[] = [...sleeper || steps.isLoading ? ['run' as const] : [], ...isEarly(copy) ? ['reject' as const] : []];
  const reasons = [
    whyNotRun(sleeper),
    corrects && payload.cut && 'It cannot be corrected here, because its payload is too large.',
    whyNoLetters(queue, state) || (isEarly(copy) && 'It cannot become a dead letter before it is due.'),
  ].filter(Boolean).join(' ');
  return (
    <Stack gap="xs" className="copy">
      <Group justify="space-between" gap="xs">
        <Group gap="xs">
          <StateBadge state={state} />
          <Text size="sm">
            {queue.groups.length > 1 && <>{copy.shared === undefined ? <>in the group <b><Name name={group} /></b></> : 'in all groups'} · </>}
            {plural(attempt ?? 0, 'attempt')}
            {due && visible_at && !sleeper && <> · {due} {state === 'retrying' ? <NextTime at={visible_at} /> : <Time at={visible_at} />}</>}
            {state === 'dead' && died_at !== null && <> · died <DiedAt at={died_at} />{died_at && <span className="faint">, at {local(died_at)}</span>}</>}
          </Text>
        </Group>
        <Group gap="xs">
          {corrects && (
            <Button size="xs" disabled={payload.cut}
              onClick={() => open(<CorrectDialog queue={queue} id={id} state={state} copies={copies} content={payload} error={last_error} />)}>Correct and run</Button>
          )}
          <ChangeButtons queue={queue} target={{ filter: { queue: queue.queue, state }, picked: [{ id, group }] }} without={without} />
        </Group>
      </Group>
      {state === 'leased' && <HolderOf queue={queue.queue} id={id} group={group} />}
      {!mayChange(queue, state) ? <WhyNot needs={state === 'dead' ? 'manage' : 'pop or manage'}>change it</WhyNot> : reasons && <Text size="xs" c="dimmed">{reasons}</Text>}
      {last_error !== null && <Alert color="red" title="Last error" role="note" p="sm"><bdi className="mono prose">{last_error}</bdi></Alert>}
    </Stack>
  );
}

/** Colours the strings and the other values of JSON, unless that would take too many elements. */
function coloured(json: string): ReactNode {
  if (json.length > 20_000) return json;
  return json.split(/("(?:\\.|[^"\\])*":?|[\w.+-]+)/).map((token, i) =>
    (i % 2 === 0 || token.endsWith(':') ? token : <span key={i} className={token.startsWith('"') ? 'string' : 'scalar'}>{token}</span>));
}

function ContentPanel({ queue, id, part, content }: Of & { part: 'payload' | 'headers'; content: Content }): ReactElement {
  const { format, text, cut } = content;
  const title = part === 'payload' ? 'Payload' : 'Headers';
  const saving = useMutation<void, Failure>({
    mutationFn: () => download({ queue: queue.queue, id, part }, `${id}${part === 'headers' ? '-headers' : ''}.${format === 'hex' ? 'bin' : 'json'}`),
  });
  return (
    <Panel title={title} note={`${bytes(content.bytes)} of ${format === 'hex' ? 'bytes' : 'JSON'}${cut ? '. Only the beginning is shown.' : ''}`}
      tools={<Button variant="default" size="xs" loading={saving.isPending} onClick={() => saving.mutate()}>Download</Button>}>
      {saving.error && <ProblemNote problem={saving.error.problem} />}
      <Listing label={`${title} as text`}>{format === 'hex' ? hexDump(text) : coloured(indented(text))}</Listing>
    </Panel>
  );
}

function Facts({ queue, message }: { queue: Queue; message: Found }): ReactElement {
  const { partition, position, priority, pushed_at, expires_at, dedup_id } = message;
  const moment = (at: string): ReactElement => <>{local(at)} <span className="faint">(<Time at={at} />)</span></>;
  const facts: Record<string, ReactNode> = {
    'Partition': <Go href={to('messages', { queue: queue.queue, key: partition })}><Name name={partition} empty="no partition" /></Go>,
    'Position': position,
    'Priority': priority,
    'Pushed': pushed_at && moment(pushed_at),
    'Expires': expires_at && moment(expires_at),
    'Dedup id': dedup_id && <Name name={dedup_id} />,
  };
  return (
    <Panel title="Details">
      <dl className="facts">{Object.entries(facts).map(([label, value]) => value !== null && <div key={label}><dt>{label}</dt><dd>{value}</dd></div>)}</dl>
    </Panel>
  );
}

function Events({ queue, id }: Of): ReactElement {
  const none = useIsStandby() && !queue.has_history ? 'Only the primary has the traces.' : 'No event of this message was recorded.';
  const colourOf = (event: string): string => (event === 'acked' ? 'teal' : /nacked|rejected|dead|expired|rolled back/.test(event) ? 'red' : 'indigo');
  const about = ({ attempt, consumer_group, application_name, role, client, trace_id }: TraceEvent): string =>
    [attempt && `attempt ${attempt}`, consumer_group && `group ${consumer_group}`, application_name, role, client, trace_id && `trace ${trace_id}`].filter(Boolean).join(' · ');
  return (
    <Loaded read={useRead('trace', { queue: queue.queue, id })}>{(events) => (events.length === 0 ? <Empty>{none}</Empty> : (
      <Timeline bulletSize={10} lineWidth={2} className="trace">
        {events.map((event, i) => (
          <Timeline.Item key={i} mt={i > 0 ? 'sm' : 0} styles={{ itemBullet: { border: 0, background: `var(--mantine-color-${colourOf(event.event)}-6)` } }}>
            <Text size="sm" lh={1} mb={3}><b>{event.event}</b> <time className="faint" dateTime={event.at}>{local(event.at)}{event.at.slice(19, 23)}</time></Text>
            <Text size="xs" c="dimmed" className="prose">{about(event)}</Text>
            {event.detail !== null && <Text size="xs" className="mono prose">{event.detail}</Text>}
          </Timeline.Item>
        ))}
        {events.length === TRACE_EVENTS && <Timeline.Item mt="sm"><Text size="xs" c="dimmed">Only {TRACE_EVENTS} events are shown. queue_traces has them all.</Text></Timeline.Item>}
      </Timeline>
    ))}</Loaded>
  );
}

function Trace({ queue, id }: Of): ReactNode {
  return Number(queue.options.trace_every) > 0 && <Panel title="Trace"><Events queue={queue} id={id} /></Panel>;
}

/** qlog_jobs adds this header to each member of a flow, after any other of that name. */
function Membership({ headers }: { headers?: Content | null }): ReactNode {
  const flow = headers?.text.match(/"qlog_flow": "([0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12})"\}$/)?.[1];
  return flow && <FlowOf id={flow} />;
}

function RunAgain({ queue, id }: Of): ReactElement {
  const open = useDialog();
  if (!queue.may.push) return <WhyNot needs="push">run it again</WhyNot>;
  return <Button mt="xs" size="xs" variant="default" onClick={() => open(<RunAgainDialog queue={queue} id={id} />)}>Run again</Button>;
}

function Body({ queue, id }: Of): ReactElement {
  // The link of a schedule's last tick names the schedule. So the queue has had this message, even if it has kept nothing of it.
  const [{ schedule, deaths, corrected }] = useParams();
  return (
    <Loaded read={useRead('message', { queue: queue.queue, id, all: deaths && '1' })} height={300}>{(message) => (
      <>
        <Paper component="section" aria-label="State" className="panel">
          <Title order={2} size="h5" className="mono prose">{id}</Title>
          {schedule !== undefined && (
            <Text size="xs" c="dimmed">A tick of the schedule <Go href={to('handlers', { search: `${queue.queue} ${schedule}` })}><Name name={schedule} /></Go></Text>
          )}
          {corrected !== undefined && <Text size="sm">You have replaced this job by <Go href={to('message', { queue: queue.queue, id: corrected })}>a corrected one</Go>.</Text>}
          {message && once(message.copies).map((copy, i) => <CopyLine key={i} queue={queue} id={id} copy={copy} message={message} />)}
          {!message?.copies.length && <End queue={queue} id={id} isKnown={message !== null || schedule !== undefined} />}
          {message?.copies.length === 0 && <RunAgain queue={queue} id={id} />}
          {message === null && queue.may.read && !keepsJobs(queue) && (
            <Text size="xs" c="dimmed" mt={4}>
              A finished job can be run again only if its queue has the <Go href={to('options', { queue: queue.queue })}>option consumed_retention</Go>.
            </Text>
          )}
        </Paper>
        {Boolean(message?.copies.length) && <BlockersOf queue={queue} id={id} />}
        {queue.has_history && queue.may.look && <AttemptsOf queue={queue} id={id} />}
        {queue.may.read && <StepsOf queue={queue} id={id} />}
        <Membership headers={message?.headers} />
        {queue.may.read && <OutcomeOf queue={queue} id={id} />}
        <SimpleGrid cols={{ base: 1, md: message ? 2 : 1 }}>
          {message && (
            <Stack>
              {message.payload ? <ContentPanel queue={queue} id={id} part="payload" content={message.payload} /> : (
                <Panel title="Payload"><Empty>{queue.may.read ? 'The payload is damaged.' : 'This role may not read payloads, headers and errors.'}</Empty></Panel>
              )}
              {message.headers && <ContentPanel queue={queue} id={id} part="headers" content={message.headers} />}
            </Stack>
          )}
          <Stack>{message && <Facts queue={queue} message={message} />}<Trace queue={queue} id={id} /></Stack>
        </SimpleGrid>
      </>
    )}</Loaded>
  );
}

export function Message(): ReactElement {
  const [{ id = '' }] = useParams();
  return <QueueFrame>{(queue) => <Body key={id} queue={queue} id={id} />}</QueueFrame>;
}
