// What the extension qlog_jobs remembers of jobs: their results, and their progress.
import { Button, Group, Text } from '@mantine/core';
import type { ReactElement } from 'react';
import { PAGE_ROWS } from '../common/answers';
import type { Queue } from '../common/answers';
import { useRead } from './api';
import { count, duration, indented, partOf } from './format';
import { Pages, useSkip } from './Pages';
import { Empty, Excerpt, Grid, Listing, Loaded, Name, Panel, Time } from './parts';
import { QueueFrame } from './QueueFrame';
import { useParams } from './routes';
import { PayloadSearch } from './Search';

export function NeedsExtension({ title }: { title: string }): ReactElement {
  return (
    <Panel title={title}>
      <Text size="sm" mb="sm">qlog forgets a job when it ends. For results, progress and flows, run this as a superuser, and give your handlers the option <code>outcomes</code>.</Text>
      <Listing label="SQL">CREATE EXTENSION qlog_jobs SCHEMA qlog; -- or the schema that qlog is in</Listing>
    </Panel>
  );
}

/** The results and the progress of one message, if there are any. */
export function OutcomeOf({ queue: { queue, groups }, id }: { queue: Queue; id: string }): ReactElement {
  const inGroup = (name: string): ReactElement | false => groups.length > 1 && <> in the group <Name name={name} /></>;
  return (
    <Loaded read={useRead('outcomes', { queue, id })} height={0}>{(found) => found && (
      <>
        {found.running.map((row) => (
          <Panel key={row.consumer_group} title="Progress" note={<>Reported <Time at={row.reported_at} />{inGroup(row.consumer_group)}</>}>
            <Listing label="Progress as text">{indented(row.progress ?? 'null')}</Listing>
          </Panel>
        ))}
        {found.finished.map((row) => (
          <Panel key={row.place + row.consumer_group} title="Result" note={(
            <>Done <Time at={row.finished_at} />{inGroup(row.consumer_group)} · attempt {count(row.attempt)} · took {duration(row.duration)}{row.cut && ' · only the beginning is shown'}</>
          )}>
            <Listing label="Result as text">{indented(row.result ?? 'null')}</Listing>
          </Panel>
        ))}
      </>
    )}</Loaded>
  );
}

function Lists({ queue: { queue, groups } }: { queue: Queue }): ReactElement {
  const [{ before }, change] = useParams();
  return (
    <Loaded read={useRead('outcomes', { queue, before, skip: useSkip('running') })} height={300}>{(found) => {
      if (!found) return <NeedsExtension title="Finished jobs" />;
      const { running } = found;
      const page = found.finished.slice(0, PAGE_ROWS);
      const hasOlder = found.finished.length > PAGE_ROWS;
      return (
        <>
          {!running[0] ? <Pages name="running" /> : (
            <Panel title="In progress" note={partOf(running.length, running[0].total, 'running job')}>
              <Grid rows={running} columns={[
                { title: 'Progress', is: ['filling'], cell: (row) => <Excerpt queue={queue} id={row.message_id} text={row.progress} /> },
                { title: 'Reported', is: ['number'], cell: (row) => <Time at={row.reported_at} /> },
              ]} />
              <Pages name="running" total={running[0].total} />
            </Panel>
          )}
          <Panel title="Finished jobs" note="The newest come first">
            {page.length === 0 ? <Empty>No outcome is kept. A handler asks for them with the option outcomes.</Empty> : (
              <Grid rows={page} columns={[
                { title: 'Result', is: ['filling'], cell: (row) => <Excerpt queue={queue} id={row.message_id} text={row.result} /> },
                groups.length > 1 && { title: 'Group', is: ['wide'], cell: (row) => <Name name={row.consumer_group} /> },
                { title: 'Attempt', is: ['number', 'wide'], cell: (row) => count(row.attempt) },
                { title: 'Took', is: ['number'], cell: (row) => duration(row.duration) },
                { title: 'Finished', is: ['number'], cell: (row) => <Time at={row.finished_at} /> },
              ]} />
            )}
            {(hasOlder || before) && (
              <Group component="nav" aria-label="Pages" gap="xs" justify="flex-end" mt="sm">
                <Button variant="default" size="xs" disabled={!before} onClick={() => change({ before: undefined })}>Newest</Button>
                <Button variant="default" size="xs" disabled={!hasOlder} onClick={() => change({ before: page.at(-1)?.place })}>Older</Button>
              </Group>
            )}
          </Panel>
        </>
      );
    }}</Loaded>
  );
}

export function Finished(): ReactElement {
  return (
    <QueueFrame tab="Finished">{(queue) => (queue.may.read
      ? <><PayloadSearch within={queue} /><Lists queue={queue} /></>
      : <Panel title="Finished jobs"><Empty>This role may not read results.</Empty></Panel>)}
    </QueueFrame>
  );
}
