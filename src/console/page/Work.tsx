// The handlers and schedules that the server runs: their own page, and their part of a queue's page.
import { Badge, Button, Flex, Stack, Text, TextInput, Title, VisuallyHidden } from '@mantine/core';
import type { ReactElement, ReactNode } from 'react';
import type { CheckedSchedule, Handler, JudgedHandler, JudgedSchedule, Schedule, Verdict } from '../common/answers';
import { ActionDialog, useDialog } from './ActionDialog';
import { useRead } from './api';
import { Findings } from './Findings';
import { count, partOf } from './format';
import { Count, Empty, Go, Grid, Loaded, Name, Panel, Time } from './parts';
import { RunnerSchedules } from './RunnerSchedules';
import { to, useParams, useTitle } from './routes';

const HANDLER_COLOURS: Record<string, string> = { held: 'red', waiting: 'orange', running: 'blue' };

const VERDICTS: Record<Verdict | 'ended', { colour: string; why?: (row: JudgedSchedule) => string }> = {
  'held': { colour: 'red', why: ({ held }) => `Held: ${held}` },
  'dead': { colour: 'red', why: ({ tick_error }) => `The last tick has died${tick_error === null ? '.' : `: ${tick_error}`}` },
  'handler held': { colour: 'red', why: ({ handler_held }) => `The handler of its queue is held: ${handler_held}` },
  'no consumer': { colour: 'red', why: () => 'No handler or worker takes its ticks.' },
  'late': { colour: 'orange', why: () => 'A tick is overdue.' },
  'ahead': { colour: 'orange', why: () => "The server's clock was ahead. Pause and resume the schedule to restart it." },
  'retrying': { colour: 'orange', why: ({ tick_error }) => `The last tick has failed, and is tried again: ${tick_error}` },
  'ended': { colour: 'gray', why: () => 'The last tick may have been cancelled, because messages have left its queue without an ack.' },
  'paused': { colour: 'gray' },
  'active': { colour: 'gray' },
  'waiting': { colour: 'gray' },
  'running': { colour: 'blue' },
  'healthy': { colour: 'teal' },
};

const verdictOf = ({ verdict, tick_in_doubt }: CheckedSchedule): keyof typeof VERDICTS => (verdict === 'healthy' && tick_in_doubt ? 'ended' : verdict);

const ACTIONS = {
  'run-schedule': { title: 'Run now', effect: 'pushes its message now, and keeps its next time', done: 'The message was pushed.' },
  'pause-schedule': { title: 'Pause', effect: 'pushes nothing until it is resumed', done: 'The schedule was paused.' },
  'resume-schedule': { title: 'Resume', effect: 'goes on with its next time. It does not make up for the pause', done: 'The schedule was resumed.' },
};

/** The first cell of a row: its state, its queue and name, what it does, and what is wrong. A queue's own page leaves out the queue. */
function Summary({ of, badge, named, name, what, why }: {
  of: Handler | Schedule; badge: ReactElement; named: boolean; name: string; what: string; why?: string | null;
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

function HandlerBadge({ of: { state, held, is_failing, done } }: { of: JudgedHandler }): ReactElement {
  if (is_failing && held === null) return <Badge color={done === 0 ? 'red' : 'orange'}>failing</Badge>;
  return <Badge color={HANDLER_COLOURS[state] ?? 'gray'}>{state}</Badge>;
}

function troubleOf({ held, is_failing, done, failures, last_error }: JudgedHandler): string {
  if (held !== null) return `Held: ${held}`;
  const streak = failures === 1 ? 'Its last attempt has failed.' : `Its last ${count(failures)} attempts have failed.`;
  return [is_failing && (done === 0 ? 'It has finished no job.' : streak), last_error && `Last error: ${last_error}`].filter(Boolean).join(' ');
}

function Handlers({ rows, named }: { rows: JudgedHandler[]; named: boolean }): ReactElement {
  return (
    <Panel title="Handlers" note={`${partOf(rows.length, rows[0]?.total ?? 0, 'handler')}. The counts begin with the server's start.`}>
      <Grid rows={rows} keyOf={(row) => JSON.stringify([row.queue, row.consumer_group])} columns={[
        { title: 'Handler', is: ['filling'], cell: (row) => (
          <Summary of={row} badge={<HandlerBadge of={row} />} named={named} name={row.consumer_group} what={row.function} why={troubleOf(row)} />
        ) },
        { title: 'Workers', is: ['number', 'wide'], cell: (row) => `${row.running} of ${row.workers}` },
        { title: 'Done', is: ['number'], cell: (row) => <Count n={row.done} /> },
        { title: 'Failed', is: ['number'], cell: (row) => <Count n={row.failed} alarming /> },
      ]} />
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

function LastTick({ of: { queue, name, last_at, last_message_id: id, tick_state, tick_in_doubt } }: { of: CheckedSchedule }): ReactElement {
  if (id === null || tick_state === null) return <Time at={last_at} none="none yet" />;
  return (
    <>
      <Go href={to('message', { queue, id, schedule: name })}><Time at={last_at} /></Go>
      <Text size="xs" className={tick_state === 'dead' ? 'alarming' : 'faint'}>{tick_in_doubt ? 'ended' : tick_state}</Text>
    </>
  );
}

function Schedules({ rows, named }: { rows: CheckedSchedule[]; named: boolean }): ReactElement {
  return (
    <Panel title="Schedules" note={`${partOf(rows.length, rows[0]?.total ?? 0, 'schedule')}, first those that need attention, and then those that are due next`}>
      <Grid rows={rows} keyOf={(row) => JSON.stringify([row.queue, row.name])} columns={[
        { title: 'Schedule', is: ['filling'], cell: (row) => (
          <Summary of={row} badge={<Badge color={VERDICTS[verdictOf(row)].colour}>{verdictOf(row)}</Badge>} named={named}
            name={row.name} what={[row.schedule, row.time_zone].filter(Boolean).join(' in ')} why={VERDICTS[verdictOf(row)].why?.(row)} />
        ) },
        { title: 'Last tick', is: ['number'], cell: (row) => <LastTick of={row} /> },
        { title: 'Next', is: ['number', 'wide'], cell: (row) => <Time at={row.next_at} /> },
        { title: 'Missed', is: ['number', 'wide'], cell: (row) => <Count n={row.missed} alarming /> },
        rows.some((row) => row.may_change) && { title: 'Actions', is: ['number'], cell: (row) => row.may_change && (
          <Flex gap={6} justify="flex-end" direction={{ base: 'column', sm: 'row' }}>
            <ScheduleButton kind="run-schedule" of={row} />
            <ScheduleButton kind={row.paused ? 'resume-schedule' : 'pause-schedule'} of={row} />
          </Flex>
        ) },
      ]} />
    </Panel>
  );
}

/** A queue without handlers and schedules shows nothing of this. */
export function WorkOfQueue({ queue }: { queue: string }): ReactNode {
  return (
    <Loaded read={useRead('tasks', { queue })} height={0}>{(work) => (
      <>
        {work.handlers.length > 0 && <Handlers rows={work.handlers} named={false} />}
        {work.schedules.length > 0 && <Schedules rows={work.schedules} named={false} />}
        {work.runner_schedules.rows.length > 0 && <RunnerSchedules schedules={work.runner_schedules} named={false} />}
      </>
    )}</Loaded>
  );
}

/** The findings that no row shows. */
function TimetableFindings(): ReactNode {
  const { data: health } = useRead('health');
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
      <Loaded read={useRead('tasks', { search })} height={300}>{(work) => (
        <>
          {work.handlers.length > 0 && <Handlers rows={work.handlers} named />}
          {work.schedules.length > 0 && <Schedules rows={work.schedules} named />}
          {work.handlers.length + work.schedules.length + work.runner_schedules.rows.length === 0 && (
            <Empty>{search ? 'No handler or schedule matches.' : 'This role sees no handler or schedule. handler_set() and schedule_set() make them.'}</Empty>
          )}
          <RunnerSchedules schedules={work.runner_schedules} named />
        </>
      )}</Loaded>
    </Stack>
  );
}
