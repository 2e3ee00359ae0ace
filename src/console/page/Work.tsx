// Handlers, and the schedules of the server and of runners: their own page, and their part of a queue's page.
import { Badge, Button, Flex, Stack, Text, TextInput, Title, VisuallyHidden } from '@mantine/core';
import type { ReactElement, ReactNode } from 'react';
import type { Checked, Handler, JudgedHandler, JudgedSchedule, Reads, RunnerSchedules as OfRunners, Schedule, Tick, Verdict } from '../common/answers';
import { ActionDialog, useDialog } from './ActionDialog';
import { useIsStandby, useRead } from './api';
import type { Read } from './api';
import { Findings, useHealth } from './Findings';
import { count, partOf } from './format';
import { Pages, useSkip } from './Pages';
import { Count, Empty, Go, Grid, Loaded, Name, Panel, Time } from './parts';
import { to, useParams, useTitle } from './routes';

const HANDLER_COLOURS: Record<string, string> = { held: 'red', waiting: 'orange', running: 'blue' };

const VERDICTS: Record<Verdict | 'ended', { colour: string; why?: (row: Tick) => string }> = {
  'held': { colour: 'red', why: ({ held }) => `Held: ${held}` },
  'dead': { colour: 'red', why: ({ tick_error }) => `The last tick has died${tick_error === null ? '.' : `: ${tick_error}`}` },
  'handler held': { colour: 'red', why: ({ handler_held }) => `The handler of its queue is held: ${handler_held}` },
  'no consumer': { colour: 'red', why: () => 'No handler or worker takes its ticks.' },
  'late': { colour: 'orange', why: () => 'A tick is overdue.' },
  'ahead': { colour: 'orange', why: () => "The server's clock was ahead. Pause and resume the schedule to restart it." },
  'retrying': { colour: 'orange', why: ({ tick_error }) => `The last tick has failed, and is tried again: ${tick_error}` },
  'missed': { colour: 'orange', why: () => "It has not pushed its latest tick. The server's log says why, unless it was paused or had other times then." },
  'pops paused': { colour: 'yellow', why: () => 'Its ticks wait, because its queue or one of the consumer groups is paused.' },
  'skipped': { colour: 'gray', why: () => 'It has skipped its latest tick, as it does while the one before is unfinished.' },
  'ended': { colour: 'gray', why: () => 'The last tick may have been cancelled, because messages have left its queue without an ack.' },
  'paused': { colour: 'gray' },
  'active': { colour: 'gray' },
  'waiting': { colour: 'gray' },
  'running': { colour: 'blue' },
  'healthy': { colour: 'teal' },
  'done': { colour: 'teal' },
  'not known': { colour: 'gray', why: () => 'This role may not see the message, or the tick is older than its queue.' },
};

const HIDDEN = {
  standby: 'They are hidden, because a standby cannot read qlog_ticks. The console of the primary shows them.',
  denied: 'They are hidden, because this role may not read qlog_ticks.',
};

const ACTIONS = {
  'run-schedule': { title: 'Run now', effect: 'pushes its message now, and keeps its next time', done: 'The message was pushed.' },
  'pause-schedule': { title: 'Pause', effect: 'pushes nothing until it is resumed', done: 'The schedule was paused.' },
  'resume-schedule': { title: 'Resume', effect: 'goes on with its next time. It does not make up for the pause', done: 'The schedule was resumed.' },
};

/** The first cell of a row: its state, its queue and name, what it does, and what is wrong. A queue's own page leaves out the queue. */
function Summary({ of, badge, named, name, what, why }: {
  of: Pick<Handler, 'queue' | 'owner'>; badge: ReactElement; named: boolean; name: string; what: string; why?: string | null;
}): ReactElement {
  return (
    <>
      <div className="titled">
        {badge}
        {named && <Go href={to('queue', { queue: of.queue })}><Name name={of.queue} /></Go>}
        {(name || !named) && <Name name={name} empty="default group" />}
      </div>
      <Text size="xs" c="dimmed" className="prose">{what}{of.owner && ` as ${of.owner}`}</Text>
      {why && <Text size="xs" mt={4} className="prose">{why}</Text>}
    </>
  );
}

function TickSummary({ of, owner, what, named }: { of: Checked<Tick>; owner: string | null; what: string; named: boolean }): ReactElement {
  const verdict = ['healthy', 'done'].includes(of.verdict) && of.tick_in_doubt ? 'ended' : of.verdict;
  const { colour, why } = VERDICTS[verdict];
  return <Summary of={{ queue: of.queue, owner }} badge={<Badge color={colour}>{verdict}</Badge>} named={named} name={of.name} what={what} why={why?.(of)} />;
}

function HandlerBadge({ of: { state, held, is_failing, has_finished } }: { of: JudgedHandler }): ReactElement {
  if (held === 'this server is a standby') return <Badge color="gray">{state}</Badge>;
  if (held === 'its queue is paused' || held === 'its consumer group is paused') return <Badge color="yellow">{state}</Badge>;
  if (is_failing && held === null) return <Badge color={has_finished ? 'orange' : 'red'}>failing</Badge>;
  return <Badge color={HANDLER_COLOURS[state] ?? 'gray'}>{state}</Badge>;
}

function troubleOf({ held, is_failing, has_finished, failures, last_error }: JudgedHandler): string {
  if (held !== null) return `Held: ${held}`;
  const streak = failures <= 1 ? 'Its last attempt has failed.' : `Its last ${count(failures)} attempts have failed.`;
  return [is_failing && (has_finished ? streak : 'It has finished no job.'), last_error && `Last error: ${last_error}`].filter(Boolean).join(' ');
}

function Handlers({ rows, named }: { rows: JudgedHandler[]; named: boolean }): ReactElement {
  const isStandby = useIsStandby();
  if (rows.length === 0) return <Pages name="handlers" />;
  const counts = isStandby ? 'Only the primary has their counts.' : "The counts begin with the server's start.";
  return (
    <Panel title="Handlers" note={`${partOf(rows.length, rows[0]?.total ?? 0, 'handler')}. ${counts}`}>
      <Grid rows={rows} keyOf={(row) => JSON.stringify([row.queue, row.consumer_group])} columns={[
        { title: 'Handler', is: ['filling'], cell: (row) => (
          <Summary of={row} badge={<HandlerBadge of={row} />} named={named} name={row.consumer_group} what={row.function} why={troubleOf(row)} />
        ) },
        { title: 'Workers', is: ['number', 'wide'], cell: (row) => `${count(isStandby ? null : row.running)} of ${row.workers}` },
        { title: 'Done', is: ['number'], cell: (row) => <Count n={isStandby ? null : row.done} /> },
        { title: 'Failed', is: ['number'], cell: (row) => <Count n={isStandby ? null : row.failed} alarming /> },
      ]} />
      <Pages name="handlers" total={rows[0]?.total} />
    </Panel>
  );
}

function ScheduleButton({ kind, of: { queue, name } }: { kind: keyof typeof ACTIONS; of: Schedule }): ReactElement {
  const open = useDialog();
  const { title, effect, done } = ACTIONS[kind];
  const dialog = (
    <ActionDialog title={title} action={{ kind, queue, name, skip_unaffected: true }} verb={() => title}
      unchanged={({ answer }) => answer === 'unchanged' && `the schedule was ${kind === 'pause-schedule' ? 'paused already' : 'not paused'}`}
      effect={() => <>The schedule <b><Name name={name} /></b> of <b><Name name={queue} /></b> {effect}.</>} done={() => done} />
  );
  return <Button size="compact-xs" variant="default" onClick={() => open(dialog)}>{title}</Button>;
}

function LastTick({ of: { queue, name, last_at, last_message_id: id, tick_state, tick_in_doubt } }: { of: Checked<Tick> }): ReactElement {
  if (id === null || tick_state === null) return <Time at={last_at} none="none yet" />;
  return (
    <>
      <Go href={to('message', { queue, id, schedule: name })}><Time at={last_at} /></Go>
      <Text size="xs" className={tick_state === 'dead' ? 'alarming' : 'faint'}>{tick_in_doubt ? 'ended' : tick_state}</Text>
    </>
  );
}

function Schedules({ rows, named }: { rows: Checked<JudgedSchedule>[]; named: boolean }): ReactElement {
  if (rows.length === 0) return <Pages name="schedules" />;
  return (
    <Panel title="Schedules" note={`${partOf(rows.length, rows[0]?.total ?? 0, 'schedule')}, first those that need attention, and then those that are due next`}>
      <Grid rows={rows} keyOf={(row) => JSON.stringify([row.queue, row.name])} columns={[
        { title: 'Schedule', is: ['filling'], cell: (row) => (
          <TickSummary of={row} owner={row.owner} what={[row.schedule, row.time_zone].filter(Boolean).join(' in ')} named={named} />
        ) },
        { title: 'Last tick', is: ['number'], cell: (row) => <LastTick of={row} /> },
        { title: 'Next', is: ['number', 'wide'], cell: (row) => <Time at={row.next_at} /> },
        { title: 'Missed', is: ['number', 'wide'], cell: (row) => <Count n={row.missed} alarming /> },
        rows.some((row) => row.may_change) && { title: 'Actions', is: ['number'], cell: (row) => row.may_change && (
          <Flex gap={6} justify="flex-end" direction={{ base: 'column', sm: 'row' }}>
            {row.may_run && <ScheduleButton kind="run-schedule" of={row} />}
            <ScheduleButton kind={row.paused ? 'resume-schedule' : 'pause-schedule'} of={row} />
          </Flex>
        ) },
      ]} />
      <Pages name="schedules" total={rows[0]?.total} />
    </Panel>
  );
}

/** The list of all queues is there even if it is empty, because a crash empties it. */
function RunnerSchedules({ schedules: { rows, hidden }, named, search }: { schedules: OfRunners; named: boolean; search?: string }): ReactElement {
  const pages = <Pages name="runners" total={rows[0]?.total} />;
  if (rows.length === 0 && !named) return pages;
  const note = 'Each is listed from its first tick on, also after the application has dropped it. After a crash or a failover, it is missing until its next tick.';
  const none = search ? 'No schedule of a runner matches.' : 'This role sees no tick of a runner.';
  return (
    <Panel title="Schedules of runners" note={note}>
      {rows.length === 0 ? <Empty>{hidden ? HIDDEN[hidden] : none}</Empty> : (
        <Grid rows={rows} keyOf={(row) => JSON.stringify([row.queue, row.name, row.role])} columns={[
          { title: 'Schedule', is: ['filling'], cell: (row) => <TickSummary of={row} owner={row.role} what="pushed" named={named} /> },
          { title: 'Last tick', is: ['number'], cell: (row) => <LastTick of={row} /> },
        ]} />
      )}
      {pages}
    </Panel>
  );
}

function useTasks(filter: { queue?: string; search?: string }): Read<Reads['tasks']> {
  return useRead('tasks', { ...filter, skip_handlers: useSkip('handlers'), skip_schedules: useSkip('schedules'), skip_runners: useSkip('runners') });
}

/** A queue without handlers and schedules shows nothing of this. */
export function WorkOfQueue({ queue }: { queue: string }): ReactNode {
  return (
    <Loaded read={useTasks({ queue })} height={0}>{(work) => (
      <>
        <Handlers rows={work.handlers} named={false} />
        <Schedules rows={work.schedules} named={false} />
        <RunnerSchedules schedules={work.runner_schedules} named={false} />
      </>
    )}</Loaded>
  );
}

/** The findings that no row shows. */
function TimetableFindings(): ReactNode {
  const { data: health } = useHealth();
  const kinds = health?.kinds.filter(({ first }) => ['schedule_ahead', 'schedule_invalid'].includes(first[0]?.finding ?? '')) ?? [];
  return health && kinds.length > 0 && <Findings health={{ ...health, kinds }} named />;
}

export function Work(): ReactElement {
  const [{ search }, change] = useParams();
  useTitle('Handlers and schedules');
  return (
    <Stack>
      <VisuallyHidden><Title order={1}>Handlers and schedules</Title></VisuallyHidden>
      <TimetableFindings />
      <TextInput type="search" size="xs" label="Search handlers and schedules" w={240} data-search value={search ?? ''}
        onChange={(event) => change({ search: event.target.value }, true)} />
      <Loaded read={useTasks({ search })} height={300}>{(work) => (
        <>
          <Handlers rows={work.handlers} named />
          <Schedules rows={work.schedules} named />
          {work.handlers.length + work.schedules.length + work.runner_schedules.rows.length === 0 && (
            <Empty>{search ? 'No handler or schedule matches.' : 'This role sees no handler or schedule. handler_set() and schedule_set() make them.'}</Empty>
          )}
          <RunnerSchedules schedules={work.runner_schedules} named search={search} />
        </>
      )}</Loaded>
    </Stack>
  );
}
