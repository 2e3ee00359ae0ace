// The flows of the extension qlog_jobs, with what holds them, and the actions that let them end.
import { Badge, Button, Group, Progress, Text } from '@mantine/core';
import type { ReactElement, ReactNode } from 'react';
import type { ListedFlow } from '../common/answers';
import { ActionDialog, useDialog } from './ActionDialog';
import { useRead } from './api';
import { count, partOf, plural } from './format';
import { NeedsExtension } from './Outcomes';
import { Pages, useSkip } from './Pages';
import { Count, Empty, Go, Grid, Loaded, Name, Panel, Time, WhyNot } from './parts';
import { to, useTitle } from './routes';

interface Of { flow: ListedFlow }

const COLOURS = { open: 'blue', held: 'red', finished: 'teal', cancelled: 'gray' };

const isCopy = ({ held_by }: ListedFlow): boolean => held_by?.startsWith('it was copied') ?? false;

const isHeld = (flow: ListedFlow): boolean =>
  flow.state === 'open' && (Boolean(flow.held_since) || isCopy(flow) || (flow.failed > 0 && flow.on_failure === 'hold'));

/** flow_continue only lets a flow disregard its dead and lost members. */
function whyNotContinue(flow: ListedFlow): string | undefined {
  if (flow.stopped_by) return 'It was stopped, so it cannot be continued.';
  if (flow.on_failure === 'continue') return 'It is already set to continue without failed members.';
  if (isCopy(flow)) return 'To continue it would not release it.';
  return flow.failed === 0 ? 'No member is dead or lost, so to continue it would change nothing.' : undefined;
}

function ContinueDialog({ flow }: Of): ReactElement {
  return (
    <ActionDialog title="Continue the flow" action={{ kind: 'continue-flow', flow: flow.flow_id }} verb={() => 'Continue'}
      effect={(n) => <>The flow will go on without its <b>{plural(n, 'failed member')}</b>, and without any that fail later. Dead letters stay.</>}
      unchanged={({ touched, answer }) => touched === 0 && (answer === 'unchanged' ? 'the flow was already set to continue' : 'the flow has ended or was stopped')}
      done={() => 'The flow continues. Once its other members have ended, its follow-up is pushed.'} />
  );
}

function CancelDialog({ flow }: Of): ReactElement {
  return (
    <ActionDialog title="Cancel the flow" action={{ kind: 'cancel-flow', flow: flow.flow_id }} danger verb={() => 'Cancel the flow'}
      effect={(n) => <>Its <b>{plural(n, 'unfinished member')}</b> will be deleted for good, also dead letters and running jobs. <b>No follow-up will be pushed.</b></>}
      unchanged={({ touched }) => touched === 0 && 'the flow has already ended'} done={() => 'The flow was cancelled.'} />
  );
}

/** Only a held flow says why it lacks a button, because nobody looks for one at the others. */
function Actions({ flow }: Of): ReactNode {
  const open = useDialog();
  if (flow.state !== 'open') return null;
  if (!flow.may_change) return isHeld(flow) && <WhyNot needs="pop or manage on the queue of the follow-up">continue or cancel it</WhyNot>;
  const obstacle = whyNotContinue(flow);
  return (
    <Group gap={6} mt={6}>
      {!obstacle && <Button size="compact-xs" onClick={() => open(<ContinueDialog flow={flow} />)}>Continue</Button>}
      <Button size="compact-xs" variant="default" className="alarming" onClick={() => open(<CancelDialog flow={flow} />)}>Cancel flow</Button>
      {obstacle && isHeld(flow) && <Text size="xs" c="dimmed">{obstacle}</Text>}
    </Group>
  );
}

function Summary({ flow }: Of): ReactElement {
  const { queue, follow_up_id: id, held_by, stopped_by } = flow;
  const state = isHeld(flow) ? 'held' : flow.state;

  // A flow also finishes when it is stopped, or goes on without some members.
  const colour = state === 'finished' && flow.done < flow.members ? 'yellow' : COLOURS[state];

  // The text names the member by its id, which the odd parts are.
  const parts = held_by?.split(/([0-9a-f]{8}-[0-9a-f-]{27})/) ?? [];
  return (
    <>
      <div className="titled">
        <Badge color={colour}>{state}</Badge>
        {stopped_by && <Badge color="orange">stopped by {stopped_by}</Badge>}
        {queue !== null && <Go href={id === null ? to('queue', { queue }) : to('message', { queue, id })}><Name name={queue} /></Go>}
        <Text size="xs" c="dimmed" className="mono wide">{flow.flow_id}</Text>
      </div>
      {held_by !== null && <Text size="xs" mt={4} className="prose">{parts.map((part, i) => (i % 2 === 1 ? <Go key={i} href={to('find', { text: part })}>{part}</Go> : part))}</Text>}
      <Actions flow={flow} />
    </>
  );
}

function FlowGrid({ flows }: { flows: ListedFlow[] }): ReactElement {
  return (
    <Grid rows={flows} keyOf={(row) => row.flow_id} columns={[
      { title: 'Flow and follow-up', is: ['filling'], cell: (row) => <Summary flow={row} /> },
      { title: 'Progress', is: ['wide'], cell: (row) => <Progress w={120} value={row.members > 0 ? 100 * row.done / row.members : 100} aria-hidden /> },
      { title: 'Done', is: ['number'], cell: (row) => `${count(row.done)} of ${count(row.members)}` },
      { title: 'Failed', is: ['number'], cell: (row) => <Count n={row.failed} alarming /> },
      { title: 'Opened', is: ['number', 'wide'], cell: (row) => <Time at={row.opened_at} /> },
    ]} />
  );
}

/** One flow, if the role may see it. */
export function FlowOf({ id, title = 'Its flow' }: { id: string; title?: string }): ReactElement {
  return <Loaded read={useRead('flow-list', { id })} height={0}>{(flows) => flows?.[0] && <Panel title={title}><FlowGrid flows={flows} /></Panel>}</Loaded>;
}

export function Flows(): ReactElement {
  useTitle('Flows');
  return (
    <Loaded read={useRead('flow-list', { skip: useSkip('page') })} height={300}>{(flows) => (!flows ? <NeedsExtension title="Flows" /> : (
      <Panel title="Flows" note={flows[0] && `${partOf(flows.length, flows[0].total, 'flow')}, the held ones first and then the oldest open ones`}>
        {flows.length === 0 ? <Empty>This role sees no flow.</Empty> : <FlowGrid flows={flows} />}
        <Pages name="page" total={flows[0]?.total} />
      </Panel>
    ))}</Loaded>
  );
}
