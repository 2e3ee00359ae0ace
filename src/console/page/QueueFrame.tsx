// The heading and the tabs that all views of one queue have.
import { Alert, Button, Group, Stack, Text, Title } from '@mantine/core';
import type { ReactElement, ReactNode } from 'react';
import { Link } from 'wouter';
import type { Queue } from '../common/answers';
import { useDialog } from './ActionDialog';
import { useRead } from './api';
import { PauseDialog, PurgeDialog, PushDialog } from './dialogs';
import { bytes, count, plural } from './format';
import { Go, Loaded, Name } from './parts';
import { PausedBadges } from './Queues';
import { to, useParams, useTitle } from './routes';
import { useUnsaved } from './unsaved';

type Tab = 'Overview' | 'Messages' | 'Dead letters' | 'Finished' | 'Options';

function Unsaved({ queue }: { queue: Queue }): ReactNode {
  const { changes } = useUnsaved(queue);
  return changes.length > 0 && queue.may.manage && (
    <Alert color="yellow" role="note" p="sm">
      You have changed {plural(changes.length, 'option')} without saving. <Go href={to('options', { queue: queue.queue })}>Save or discard your changes</Go>
    </Alert>
  );
}

export function QueueFrame({ tab, children }: { tab?: Tab; children: (queue: Queue) => ReactNode }): ReactElement {
  const [{ queue: name = '' }] = useParams();
  const read = useRead('queue', { queue: name });
  const open = useDialog();
  const tabs: Record<Tab, string> = {
    'Overview': to('queue', { queue: name }),
    'Messages': to('messages', { queue: name }),
    'Dead letters': to('messages', { queue: name, state: 'dead' }),
    'Finished': to('finished', { queue: name }),
    'Options': to('options', { queue: name }),
  };
  useTitle(`${name} · ${tab ?? 'Message'}`);

  return (
    <Loaded read={read} height={300}>{(queue) => (
      <Stack key={name}>
        <Group justify="space-between" gap="xs">
          <div>
            <Group gap="sm"><Title order={1} size="h3"><Name name={name} /></Title><PausedBadges queue={queue} /></Group>
            <Text size="xs" c="dimmed">{bytes(queue.live_bytes)} unfinished · {plural(queue.partitions, 'partition')} · owned by <Name name={queue.owner} /></Text>
          </div>
          <Group gap="xs">
            {queue.may.manage && queue.paused && <Button onClick={() => open(<PauseDialog queue={queue} kind="resume" />)}>Resume</Button>}
            {queue.may.manage && queue.paused !== 'both' && <Button variant="default" onClick={() => open(<PauseDialog queue={queue} kind="pause" />)}>Pause</Button>}
            {queue.may.push && <Button variant="default" onClick={() => open(<PushDialog queue={name} />)}>Push a message</Button>}
            {queue.may.manage && <Button variant="default" className="alarming" onClick={() => open(<PurgeDialog queue={queue} />)}>Purge</Button>}
          </Group>
        </Group>
        <nav className="tabs" aria-label="Queue">
          {Object.entries(tabs).map(([title, href]) => (
            <Link key={title} href={href} aria-current={title === tab ? 'page' : undefined}>
              {title}{title === 'Dead letters' && queue.dead > 0 && <span className="alarming wide"> {count(queue.dead)}</span>}
            </Link>
          ))}
        </nav>
        {tab !== 'Options' && <Unsaved queue={queue} />}
        {children(queue)}
      </Stack>
    )}</Loaded>
  );
}
