// How a message has left its queue.
import { Badge, Group, Text } from '@mantine/core';
import type { ReactNode } from 'react';
import type { Queue } from '../common/answers';
import { endOfAll, endsOf } from '../common/ends';
import { useRead } from './api';
import { ENDS, Name } from './parts';

/** `isKnown` says that the queue has surely had the message. */
interface Of { queue: Queue; id: string; isKnown: boolean }

function Line({ colour = 'gray', badge, children }: { colour?: string; badge: string; children: ReactNode }): ReactNode {
  return <Group gap="xs" mt="xs"><Badge color={colour}>{badge}</Badge><Text size="sm">{children}</Text></Group>;
}

function KnownEnd({ queue, id, isKnown }: Of): ReactNode {
  const [events, outcomes] = [useRead('events', { queue: queue.queue, id }), useRead('outcomes', { queue: queue.queue, id })];
  if (events.isPending || outcomes.isPending) return null;
  const past = events.data ?? { rows: [], gap: null };
  const ends = endsOf(past, queue.groups, outcomes.data?.finished ?? []);
  const done = ends.filter((end) => end.state === 'done');
  if (!isKnown && done.length === 0 && past.rows.length === 0) return <Line badge="gone">The message is finished or deleted, or the queue never had it.</Line>;

  const state = endOfAll(ends);
  return (
    <Line colour={ENDS[state].colour} badge={state}>
      {ENDS[state].meaning}
      {state !== 'done' && done.length > 0 && (
        <> It is known to be done only in the {done.length > 1 ? 'groups' : 'group'}{' '}
          {done.map(({ consumer_group: group }, i) => <span key={group}>{i > 0 && ', '}<Name name={group} /></span>)}.
        </>
      )}
    </Line>
  );
}

export function End(of: Of): ReactNode {
  return of.queue.may.look ? <KnownEnd {...of} /> : <Line badge="not known">This role may only push, so it cannot see what has become of the message.</Line>;
}
