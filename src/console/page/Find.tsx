// The search for one job.
import { Button, Stack, Text, TextInput } from '@mantine/core';
import { useState } from 'react';
import type { ReactElement, ReactNode } from 'react';
import { PAGE_ROWS, UUID } from '../common/answers';
import { useRead, useRefresh } from './api';
import { FlowOf } from './Flows';
import { plural } from './format';
import { GapNote } from './Gaps';
import { Empty, Excerpt, Grid, HitBadge, Loaded, Name, Panel, Time } from './parts';
import { useParams, useTitle } from './routes';
import { WaysToFind } from './Search';

function NoJob({ flow }: { flow?: string }): ReactNode {
  const advice = (
    <Empty>
      No job was found. A finished one is found by its id or its dedup id, for as long as the history has it.
      You can also search for it by its payload.
    </Empty>
  );
  return flow === undefined ? advice : <UnlessFlow id={flow}>{advice}</UnlessFlow>;
}

function UnlessFlow({ id, children }: { id: string; children: ReactNode }): ReactNode {
  const { data: flows, isPending } = useRead('flow-list', { id });
  return !isPending && !flows?.length && children;
}

function Hits({ text, queue }: { text: string; queue?: string }): ReactElement {
  return (
    <Loaded read={useRead('find', { text, queue, all: '1' })}>{({ hits, closed, gap }) => (
      <>
        {hits.length === 0 ? <NoJob flow={UUID.test(text.trim()) ? text.trim() : undefined} /> : (
          <Grid rows={hits.slice(0, PAGE_ROWS)} columns={[
            { title: 'State', cell: ({ state }) => <HitBadge state={state} /> },
            { title: 'Queue', cell: (row) => <Name name={row.queue} /> },
            hits.some((row) => row.consumer_group) && { title: 'Group', cell: (row) => <Name name={row.consumer_group} /> },
            { title: 'Payload or result', is: ['filling'], cell: (row) => <Excerpt queue={row.queue} id={row.message_id} text={row.excerpt} /> },
            hits.some((row) => row.ended_at) && { title: 'Ended', is: ['number'], cell: (row) => <Time at={row.ended_at ?? null} /> },
          ]} />
        )}
        {hits.length > PAGE_ROWS && <Empty>The search has stopped at the first {PAGE_ROWS}. Name a queue to see the others.</Empty>}
        <GapNote cause={gap} lacks="Finished jobs" queue={queue} />
        {closed > 0 && <Text size="sm" c="dimmed">The search leaves out {plural(closed, 'queue')} that this role may not read, or that cannot be read now.</Text>}
      </>
    )}</Loaded>
  );
}

function Form({ given }: { given: { text: string; queue: string } }): ReactElement {
  const [, change] = useParams();
  const refresh = useRefresh();
  const [{ text, queue }, setTyped] = useState(given);
  return (
    <form role="search" className="filters" onSubmit={(event) => {
      event.preventDefault();
      if (text === given.text && queue === given.queue) void refresh();
      else change({ text, queue: queue || undefined });
    }}>
      <TextInput type="search" label="Id, msg_id or dedup id" className="longer" data-search autoFocus required withAsterisk={false}
        value={text} onChange={(event) => setTyped({ queue, text: event.target.value })} />
      <TextInput type="search" label="Only in the queue" value={queue} onChange={(event) => setTyped({ text, queue: event.target.value })} />
      <Button type="submit">Find</Button>
    </form>
  );
}

export function Find(): ReactElement {
  const [{ text = '', queue }] = useParams();
  useTitle('Find a job');
  return (
    <Stack>
      <WaysToFind current="find" />
      <Panel title="Find a job">
        <Form key={JSON.stringify([text, queue])} given={{ text, queue: queue ?? '' }} />
        <Text size="xs" c="dimmed" my="xs">The id of a flow is found too.</Text>
        {text && <Hits text={text} queue={queue} />}
      </Panel>
      {UUID.test(text.trim()) && <FlowOf id={text.trim()} title="Flow" />}
    </Stack>
  );
}
