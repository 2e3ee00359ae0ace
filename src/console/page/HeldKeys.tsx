// The keys of a queue that are paused or refused, each with its reason and its end.
import { Badge, Flex, Text, VisuallyHidden } from '@mantine/core';
import type { ReactElement } from 'react';
import { SHORT_PAGE_ROWS } from '../common/answers';
import type { HeldKey, Queue } from '../common/answers';
import { useRead } from './api';
import { KeyButton } from './dialogs';
import { partOf } from './format';
import { Pages, useSkip } from './Pages';
import { Count, Go, Grid, InGroup, Loaded, Name, Panel, Time, WhyNot } from './parts';
import { to } from './routes';

interface Of { queue: Queue; held: HeldKey }

function Reason({ queue: { queue, may }, held: { cause, message_id: id, error } }: Of): ReactElement {
  const unsaid = !may.read ? 'This role may not read errors.' : 'No reason was given.';
  const text = cause === 'paused' ? `An operator or a job has paused it.${error === null ? '' : ` Last error: ${error}`}` : error ?? unsaid;
  const words = <bdi className="prose">{text}</bdi>;
  return id === null ? words : <Go href={to('message', { queue, id })}>{words}</Go>;
}

function Ends({ held: { cause, ends_at } }: Of): ReactElement {
  return <Time at={ends_at} none={cause === 'paused' ? 'when resumed' : '–'} />;
}

/** On a phone, this cell also has what the other columns would say. */
function Partition({ queue, held }: Of): ReactElement {
  const { cause, partition: key, consumer_group } = held;
  const group = queue.groups.length > 1 ? consumer_group : undefined;
  return (
    <>
      <div className="titled">
        <Badge color={cause === 'paused' ? 'yellow' : 'orange'}>{cause}</Badge>
        <Go href={to('messages', { queue: queue.queue, key, group })}><Name name={key} empty="no partition" /></Go>
      </div>
      {group !== undefined && <InGroup name={group} />}
      <Text size="xs" className="narrow"><Reason queue={queue} held={held} /><br />Ends <Ends queue={queue} held={held} /></Text>
    </>
  );
}

function Actions({ queue, held: { cause, partition, consumer_group: group } }: Of): ReactElement {
  return (
    <Flex gap={6} justify="flex-end" direction={{ base: 'column', sm: 'row' }}>
      <KeyButton kind="resume" queue={queue} partition={partition} group={group} />
      {cause === 'refused' && <KeyButton kind="pause" queue={queue} partition={partition} group={group} />}
    </Flex>
  );
}

/** Shows nothing for a queue without such keys. */
export function HeldKeys({ queue }: { queue: Queue }): ReactElement {
  const read = useRead('held-keys', { queue: queue.queue, skip: useSkip('held', SHORT_PAGE_ROWS) });
  return (
    <Loaded read={read} height={0}>{(keys) => (!keys[0] ? <Pages name="held" /> : (
      <Panel title="Refused and paused partitions" note={`${partOf(keys.length, keys[0].total, 'partition')}, whose later jobs wait`}>
        <Grid rows={keys} keyOf={(row) => JSON.stringify([row.partition, row.consumer_group])} columns={[
          { title: 'Partition', is: ['main'], cell: (row) => <Partition queue={queue} held={row} /> },
          queue.groups.length > 1 && { title: 'Group', is: ['wide'], cell: (row) => <Name name={row.consumer_group} /> },
          { title: 'Reason', is: ['main', 'wide'], cell: (row) => <Reason queue={queue} held={row} /> },
          { title: 'Waiting', is: ['number', 'wide'], cell: (row) => <Count n={row.messages} /> },
          { title: 'Ends', is: ['number', 'wide'], cell: (row) => <Ends queue={queue} held={row} /> },
          queue.may.manage && { title: 'Actions', head: <VisuallyHidden>Actions</VisuallyHidden>, is: ['number'], cell: (row) => <Actions queue={queue} held={row} /> },
        ]} />
        <Pages name="held" total={keys[0].total} rows={SHORT_PAGE_ROWS} />
        {!queue.may.manage && <WhyNot needs="manage">resume them</WhyNot>}
      </Panel>
    ))}</Loaded>
  );
}
