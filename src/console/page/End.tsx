// How a message has left its queue. The server does not store that, so only outcomes and traces tell.
import { Badge, Group, Text } from '@mantine/core';
import type { ReactElement } from 'react';
import { TRACE_EVENTS } from '../common/answers';
import type { Queue, TraceEvent } from '../common/answers';
import { useRead } from './api';
import { Name } from './parts';

/** `isKnown` says that the queue has surely had the message. */
interface Of { queue: Queue; id: string; isKnown: boolean }

const ENDS = {
  acked: { colour: 'teal', badge: 'finished', text: 'No group waits for this message any more.' },
  cancelled: { colour: 'yellow', badge: 'cancelled', text: 'The message was deleted before it was done.' },
  expired: { colour: 'yellow', badge: 'expired', text: 'Its time to live ended before it was done.' },
  failed: { colour: 'yellow', badge: 'failed', text: 'The message has failed for good, and has no dead letter any more.' },
  unknown: { colour: 'gray', badge: 'finished', text: 'No group waits for this message any more. Only an outcome or a trace would tell whether it was done or deleted.' },
  gone: { colour: 'gray', badge: 'gone', text: 'The message is finished or deleted, or the queue never had it.' },
  hidden: { colour: 'gray', badge: 'not known', text: 'This role may only push, so it cannot see what has become of the message.' },
};

type Ending = keyof typeof ENDS;

/** The events of a trace with which a message leaves a group. */
const LAST_EVENTS: Record<string, Ending> = { 'acked': 'acked', 'cancelled': 'cancelled', 'ttl expired': 'expired', 'rejected': 'failed', 'dead': 'failed' };

/** An event without a group concerns all. */
function tracedEnd(events: TraceEvent[], group: string): Ending | undefined {
  return events.flatMap(({ event, consumer_group }) => ((consumer_group ?? group) === group && LAST_EVENTS[event]) || []).at(-1);
}

/** It is green only if each group has an outcome or a traced ack. The ack of one does not make up for a failure in another. */
function EndLine({ queue, id, isKnown, events = [] }: Of & { events?: TraceEvent[] }): ReactElement {
  const outcomes = useRead('outcomes', { queue: queue.queue, id }).data?.finished ?? [];
  const groups = [...new Set([...queue.groups, ...outcomes, ...events].flatMap((each) => each.consumer_group ?? []))];
  const ends = groups.map((group) => (outcomes.some((each) => each.consumer_group === group) ? 'acked' : tracedEnd(events, group)));
  const done = groups.filter((_, i) => ends[i] === 'acked');
  const isDone = done.length > 0 && done.length === groups.length;
  const untold = isKnown || done.length > 0 ? 'unknown' : 'gone';
  const { colour, badge, text } = ENDS[!queue.may.look ? 'hidden' : isDone ? 'acked' : ends.find((end) => end && end !== 'acked') ?? untold];
  return (
    <Group gap="xs" mt="xs">
      <Badge color={colour}>{badge}</Badge>
      <Text size="sm">
        {text}
        {!isDone && done.length > 0 && (
          <> It is known to be done only in the {done.length > 1 ? 'groups' : 'group'} {done.map((group, i) => <span key={group}>{i > 0 && ', '}<Name name={group} /></span>)}.</>
        )}
      </Text>
    </Group>
  );
}

/** A trace that is cut off may lack the last events. */
function TracedEnd(of: Of): ReactElement {
  const events = useRead('trace', { queue: of.queue.queue, id: of.id }).data;
  return <EndLine {...of} events={events?.length === TRACE_EVENTS ? [] : events} />;
}

export function End(of: Of): ReactElement {
  return Number(of.queue.options.trace_every) > 0 ? <TracedEnd {...of} /> : <EndLine {...of} />;
}
