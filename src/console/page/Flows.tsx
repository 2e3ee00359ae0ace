// The flows of the extension qlog_jobs, with what holds them.
import { Badge, Progress, Text } from '@mantine/core';
import type { ReactElement } from 'react';
import type { Flow } from '../common/answers';
import { useRead } from './api';
import { count, partOf } from './format';
import { NeedsExtension } from './Outcomes';
import { Count, Empty, Go, Grid, Loaded, Name, Panel, Time } from './parts';
import { to, useTitle } from './routes';

const COLOURS = { open: 'blue', held: 'red', finished: 'teal', cancelled: 'gray' };

function Summary({ flow }: { flow: Flow }): ReactElement {
  const { queue, follow_up_id: id, held_by, failed, on_failure, held_since, stopped_by } = flow;
  const isHeld = flow.state === 'open' && (Boolean(held_since) || (failed > 0 && on_failure === 'hold'));
  const state = isHeld ? 'held' : flow.state;

  // The text names the member by its id, which the odd parts are.
  const parts = held_by?.split(/([0-9a-f]{8}-[0-9a-f-]{27})/) ?? [];
  return (
    <>
      <div className="titled">
        <Badge color={COLOURS[state]}>{state}</Badge>
        {stopped_by && <Badge color="orange">stopped by {stopped_by}</Badge>}
        {queue !== null && <Go href={id === null ? to('queue', { queue }) : to('message', { queue, id })}><Name name={queue} /></Go>}
        <Text size="xs" c="dimmed" className="mono wide">{flow.flow_id}</Text>
      </div>
      {held_by !== null && <Text size="xs" mt={4} className="prose">{parts.map((part, i) => (i % 2 === 1 ? <Go key={i} href={to('find', { text: part })}>{part}</Go> : part))}</Text>}
    </>
  );
}

export function Flows(): ReactElement {
  useTitle('Flows');
  return (
    <Loaded read={useRead('flows')} height={300}>{(flows) => (!flows ? <NeedsExtension title="Flows" /> : (
      <Panel title="Flows" note={flows[0] && `${partOf(flows.length, flows[0].total, 'flow')}, the oldest open ones first`}>
        {flows.length === 0 ? <Empty>This role sees no flow.</Empty> : (
          <Grid rows={flows} keyOf={(row) => row.flow_id} columns={[
            { title: 'Flow and follow-up', is: ['filling'], cell: (row) => <Summary flow={row} /> },
            { title: 'Progress', is: ['wide'], cell: (row) => <Progress w={120} value={row.members > 0 ? 100 * row.done / row.members : 100} aria-hidden /> },
            { title: 'Done', is: ['number'], cell: (row) => `${count(row.done)} of ${count(row.members)}` },
            { title: 'Failed', is: ['number'], cell: (row) => <Count n={row.failed} alarming /> },
            { title: 'Opened', is: ['number', 'wide'], cell: (row) => <Time at={row.opened_at} /> },
          ]} />
        )}
      </Panel>
    ))}</Loaded>
  );
}
