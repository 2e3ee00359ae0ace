// The steps of a long job, what it waits for, and the actions that let it go on.
import { Button, Group, Text, TextInput } from '@mantine/core';
import { useState } from 'react';
import type { ReactElement } from 'react';
import type { LongJob, Queue } from '../common/answers';
import type { Payload } from '../common/requests';
import { ActionDialog, useDialog } from './ActionDialog';
import { useRead } from './api';
import { faultOf, PayloadField } from './dialogs';
import { local, partOf, plural } from './format';
import { Grid, Loaded, Name, Panel, Time } from './parts';

interface Of { queue: Queue; id: string; job: LongJob }

/** The words for what job_send returns. */
const ANSWERS: Record<string, string> = {
  sent: 'The event was sent.',
  duplicate: 'Nothing was sent, because the job already has an event of this name.',
  late: 'Nothing was sent, because the wait has timed out.',
  dead: 'The job is a dead letter. It gets the event after a redrive.',
};

function SendDialog({ queue: { queue }, id, job }: Of): ReactElement {
  const [name, setName] = useState(job.wait_kind === 'event' ? job.waits_for ?? '' : '');
  const [payload, setPayload] = useState<Payload>({ format: 'json', text: 'true' });
  const action = { kind: 'send', queue, id, group: job.consumer_group, name, payload: payload.text } as const;
  return (
    <ActionDialog title="Send an event" action={name === '' || faultOf(payload) ? null : action} verb={() => 'Send'}
      done={({ answer = '' }) => ANSWERS[answer] ?? 'Nothing was sent, because the job is over.'}>
      <TextInput label="Name" value={name} onChange={(event) => setName(event.target.value)} />
      <PayloadField payload={payload} onChange={setPayload} />
    </ActionDialog>
  );
}

function RestartDialog({ queue: { queue }, id, job }: Of): ReactElement {
  return (
    <ActionDialog title="Start afresh" action={{ kind: 'restart', queue, id, group: job.consumer_group }} danger verb={() => 'Repeat all steps'}
      done={({ touched }) => (touched > 0 ? 'The job starts afresh.' : 'The job is no dead letter any more.')}
      effect={() => <>The job forgets its events and <b>{plural(job.steps, 'step')}</b>, whose rows stay. A redrive would go on after its last step instead.</>} />
  );
}

function Wait({ job: { waits_for, waits_until, wait_kind } }: { job: LongJob }): ReactElement {
  return (
    <Text size="sm" mb="xs">
      {wait_kind === 'sleep' ? 'It sleeps in' : 'It waits for the event'} <b><Name name={waits_for} /></b>
      {waits_until === null ? ', without a timeout' : <> until {local(waits_until)} (<Time at={waits_until} />)</>}.
    </Text>
  );
}

function StepsPanel({ queue, id, job }: Of): ReactElement {
  const open = useDialog();
  const { may, groups } = queue;
  const { records } = job;
  const shown = partOf(records.length, records[0]?.total ?? 0, 'record');
  const tools = (
    <Group gap="xs">
      {job.state === 'dead' && may.manage && (
        <Button size="xs" variant="default" onClick={() => open(<RestartDialog queue={queue} id={id} job={job} />)}>Start afresh</Button>
      )}
      {(may.push || may.pop || may.manage) && <Button size="xs" onClick={() => open(<SendDialog queue={queue} id={id} job={job} />)}>Send an event</Button>}
    </Group>
  );
  return (
    <Panel title="Steps" tools={tools} note={<>{shown}, the newest first{groups.length > 1 && <>, in the group <Name name={job.consumer_group} /></>}</>}>
      {job.waits_for !== null && <Wait job={job} />}
      <Grid rows={records} columns={[
        { title: 'Name', cell: (row) => <Name name={row.name} /> },
        { title: 'Kind', is: ['wide'], cell: (row) => row.kind },
        { title: 'Result', is: ['filling'], cell: (row) => <Text size="sm" truncate className="mono">{row.result ?? row.state}</Text> },
        { title: 'Recorded', is: ['number', 'wide'], cell: (row) => <Time at={row.recorded_at} /> },
      ]} />
    </Panel>
  );
}

/** Shows nothing for a job without records. */
export function StepsOf({ queue, id }: { queue: Queue; id: string }): ReactElement {
  return (
    <Loaded read={useRead('steps', { queue: queue.queue, id })} height={0}>
      {(jobs) => jobs?.map((job) => <StepsPanel key={job.consumer_group} queue={queue} id={id} job={job} />)}
    </Loaded>
  );
}
