// The handlers and schedules that the server runs. A database without any shows nothing of this.
import { Badge, Button, Flex, Text, TextInput } from '@mantine/core';
import type { ReactElement } from 'react';
import type { Handler, Schedule } from '../common/answers';
import { ActionDialog, useDialog } from './ActionDialog';
import { useRead } from './api';
import { partOf } from './format';
import { Count, Empty, Go, Grid, Loaded, Name, Panel, Time } from './parts';
import { to, useParams } from './routes';

const COLOURS: Record<string, string> = { held: 'red', paused: 'orange', waiting: 'orange', running: 'blue', active: 'teal' };

const ACTIONS = {
  'run-schedule': { title: 'Run now', effect: 'pushes its message now, and keeps its next time', done: 'The message was pushed.' },
  'pause-schedule': { title: 'Pause', effect: 'pushes nothing until it is resumed', done: 'The schedule was paused.' },
  'resume-schedule': { title: 'Resume', effect: 'goes on with its next time. It does not make up for the pause', done: 'The schedule was resumed.' },
};

/** The first cell of a row: its state, its queue and name, what it does, and why it is held. */
function Summary({ of, name, what }: { of: Handler | Schedule; name: string; what: string }): ReactElement {
  return (
    <>
      <div className="titled">
        <Badge color={COLOURS[of.state] ?? 'gray'}>{of.state}</Badge>
        <Go href={to('queue', { queue: of.queue })}><Name name={of.queue} /></Go>
        {name && <Name name={name} />}
      </div>
      <Text size="xs" c="dimmed" className="name">{what}{of.owner && ` as ${of.owner}`}</Text>
      {of.held && <Text size="xs" mt={4} className="prose">Held: {of.held}</Text>}
    </>
  );
}

function Handlers({ rows }: { rows: Handler[] }): ReactElement {
  return (
    <Panel title="Handlers" note={`${partOf(rows.length, rows[0]?.total ?? 0, 'handler')}. The counts begin with the server's start.`}>
      <Grid rows={rows} keyOf={(row) => JSON.stringify([row.queue, row.consumer_group])} columns={[
        { title: 'Handler', is: ['main'], cell: (row) => <Summary of={row} name={row.consumer_group} what={row.function} /> },
        { title: 'Last error', is: ['wide'], cell: (row) => <Text size="xs" className="prose">{row.last_error}</Text> },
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

function Schedules({ rows }: { rows: Schedule[] }): ReactElement {
  return (
    <Panel title="Schedules" note={`${partOf(rows.length, rows[0]?.total ?? 0, 'schedule')}, the held ones first and then those that are due next`}>
      <Grid rows={rows} keyOf={(row) => JSON.stringify([row.queue, row.name])} columns={[
        { title: 'Schedule', is: ['filling'], cell: (row) => <Summary of={row} name={row.name} what={[row.schedule, row.time_zone].filter(Boolean).join(' in ')} /> },
        { title: 'Next', is: ['number'], cell: (row) => <Time at={row.next_at} /> },
        { title: 'Last', is: ['number', 'wide'], cell: ({ queue, last_at, last_message_id: id }) => (
          id ? <Go href={to('message', { queue, id })}><Time at={last_at} /></Go> : <Time at={last_at} />) },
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

export function Work(): ReactElement | null {
  const [{ search }, change] = useParams();
  const read = useRead('work', { search });
  if (search === undefined && !read.error && !read.data?.handlers.length && !read.data?.schedules.length) return null;
  return (
    <>
      <TextInput type="search" size="xs" label="Search handlers and schedules" w={240} data-search value={search ?? ''}
        onChange={(event) => change({ search: event.target.value }, true)} />
      <Loaded read={read}>{({ handlers, schedules }) => (
        <>
          {handlers.length > 0 && <Handlers rows={handlers} />}
          {schedules.length > 0 && <Schedules rows={schedules} />}
          {handlers.length + schedules.length === 0 && <Empty>No handler or schedule matches.</Empty>}
        </>
      )}</Loaded>
    </>
  );
}
