// Says where the history of jobs may lack something.
import { Alert, Button, Text } from '@mantine/core';
import { useState } from 'react';
import type { ReactElement, ReactNode } from 'react';
import type { Queue } from '../common/answers';
import { useReadOnRequest } from './api';
import { local, partOf } from './format';
import { Empty, Go, Loaded } from './parts';
import { to } from './routes';

const CAUSES: Record<string, string> = {
  'not recorded': 'the history was not recorded',
  'crash': 'the server has crashed',
  'dropped': 'the server could not store all events',
  'unreadable': 'a file of the history is damaged or missing',
  'evicted': 'the history has reached its largest size',
  'aged out': 'old events are no longer kept',
  'purge': 'a purge has removed jobs',
  'seek': 'a seek has moved a group',
  'retention': 'retention has removed jobs',
};

const because = (cause: string): string => CAUSES[cause] ?? 'the history has a gap';

function GapList({ queue, since }: { queue: string; since?: string }): ReactElement {
  return (
    <Loaded read={useReadOnRequest('gaps', { queue, since })} height={40}>{(gaps) => (!gaps[0] ? <Empty>The period has no gap any more.</Empty> : (
      <>
        <ul className="gaps">
          {gaps.map((gap, i) => (
            <li key={i}>
              From <span className="unbroken">{gap.since === null ? 'the beginning' : local(gap.since)}</span>
              {' '}until <span className="unbroken">{gap.until === null ? 'now' : local(gap.until)}</span>: {because(gap.cause)}.
            </li>
          ))}
        </ul>
        {gaps.length < gaps[0].total && <Text size="xs" c="dimmed">These are the newest {partOf(gaps.length, gaps[0].total, 'gap')}.</Text>}
      </>
    ))}</Loaded>
  );
}

/** `lacks` names what may be missing. The gaps of a queue can be listed, from the time `since`. */
export function GapNote({ cause, lacks, queue, since }: { cause: string | null; lacks: string; queue?: string; since?: string }): ReactNode {
  const [isOpen, setOpen] = useState(false);
  return cause !== null && (
    <Alert color="yellow" role="note" p="xs" my="xs">
      <Text size="sm">
        {lacks} may be missing, because {because(cause)}.
        {queue !== undefined && !isOpen && <> <Button variant="subtle" size="compact-xs" onClick={() => setOpen(true)}>List the gaps</Button></>}
      </Text>
      {queue !== undefined && isOpen && <GapList queue={queue} since={since} />}
    </Alert>
  );
}

/** As GapNote, for a queue whose option may have switched the history off. */
export function QueueGapNote({ queue: { queue, options }, ...rest }: { queue: Queue; cause: string | null; lacks: string; since?: string }): ReactNode {
  return options.history !== false ? <GapNote {...rest} queue={queue} /> : (
    <Alert color="yellow" role="note" p="xs" my="xs">
      {rest.lacks} may be missing, because the queue’s <Go href={to('options', { queue })}>option history</Go> is off.
    </Alert>
  );
}
