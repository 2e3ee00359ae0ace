// What the extension qlog_jobs remembers of jobs: their results, and their progress.
import { Text } from '@mantine/core';
import type { ReactElement } from 'react';
import { PAGE_ROWS } from '../common/answers';
import type { Queue } from '../common/answers';
import { useRead } from './api';
import { count, duration, indented, partOf } from './format';
import { OlderPages, Pages, useSkip } from './Pages';
import { Empty, Excerpt, Grid, Listing, Loaded, Name, Panel, Time } from './parts';
import { useParams } from './routes';

export function NeedsExtension({ title }: { title: string }): ReactElement {
  return (
    <Panel title={title}>
      <Text size="sm" mb="sm">For results, progress and flows, run this as a superuser, and give your handlers the option <code>outcomes</code>.</Text>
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

export function Results({ queue: { queue, groups } }: { queue: Queue }): ReactElement {
  const [{ before }] = useParams();
  return (
    <Loaded read={useRead('outcomes', { queue, before, skip: useSkip('running') })} height={300}>{(found) => {
      if (!found) return <NeedsExtension title="Results" />;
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
          <Panel title="Results" note="The newest come first">
            {page.length === 0 ? <Empty>No outcome is kept. A handler asks for them with the option outcomes.</Empty> : (
              <Grid rows={page} columns={[
                { title: 'Result', is: ['filling'], cell: (row) => <Excerpt queue={queue} id={row.message_id} text={row.result} /> },
                groups.length > 1 && { title: 'Group', is: ['wide'], cell: (row) => <Name name={row.consumer_group} /> },
                { title: 'Attempt', is: ['number', 'wide'], cell: (row) => count(row.attempt) },
                { title: 'Took', is: ['number'], cell: (row) => duration(row.duration) },
                { title: 'Finished', is: ['number'], cell: (row) => <Time at={row.finished_at} /> },
              ]} />
            )}
            <OlderPages name="before" next={hasOlder ? page.at(-1)?.place : undefined} />
          </Panel>
        </>
      );
    }}</Loaded>
  );
}
