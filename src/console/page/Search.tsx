// The search for jobs by their payload, in all queues or in one.
import { Alert, Button, Group, Loader, Stack, Text, TextInput } from '@mantine/core';
import { useInfiniteQuery, useQueryClient } from '@tanstack/react-query';
import { useEffect, useState } from 'react';
import type { ReactElement, ReactNode } from 'react';
import { Link } from 'wouter';
import { PAGE_ROWS } from '../common/answers';
import type { KeptHit, KeptPlace, KeptSearch, Queue } from '../common/answers';
import { get, ON_REQUEST } from './api';
import type { Failure } from './api';
import { count, plural } from './format';
import { Empty, Excerpt, Go, Grid, HitBadge, Listing, Name, Panel, ProblemNote, Time } from './parts';
import { to, useParams, useTitle } from './routes';

/** The page reads so many messages by itself. Each further stretch needs a click. */
const STRETCH = 500_000;

interface Wanted { text: string; queue?: string; key?: string }

/** The options have only those that were set, and durations are texts such as "0 s". */
export const keepsJobs = ({ options }: Queue): boolean => /[1-9]/.test(String(options.consumed_retention ?? 0));

export function WaysToFind({ current }: { current: 'find' | 'search' }): ReactElement {
  return (
    <nav className="tabs" aria-label="Ways to find a job">
      <Link href={to('find')} aria-current={current === 'find' ? 'page' : undefined}>By id</Link>
      <Link href={to('search')} aria-current={current === 'search' ? 'page' : undefined}>By payload</Link>
    </nav>
  );
}

function HowToKeep({ queue }: { queue?: string }): ReactElement {
  const name = (queue ?? 'QUEUE').replaceAll("'", "''");
  return (
    <>
      <Text size="sm" mb="xs">
        {queue === undefined
          ? 'A queue keeps no payloads of finished jobs unless you tell it to.'
          : 'This queue keeps no payloads of finished jobs, so they cannot be searched or run again.'}
        {' '}To keep them from now on, set
        its {queue === undefined
          ? 'option consumed_retention'
          : <Go href={to('options', { queue })}>option consumed_retention</Go>}:
      </Text>
      <Listing label="SQL that keeps finished jobs">{`SELECT queue_set('${name}', 'consumed_retention', '7 days');`}</Listing>
    </>
  );
}

/** Says which queues the search has left out, and why. */
function LeftOut({ queues, queue }: { queues: KeptSearch['queues']; queue?: string }): ReactNode {
  const { searched, keep_nothing, unreadable, damaged } = queues;
  const reasons = [
    keep_nothing > 0 && `the finished jobs of ${plural(keep_nothing, 'queue')} without consumed_retention`,
    unreadable > 0 && `${plural(unreadable, 'queue')} whose payloads this role may not read`,
    damaged > 0 && `${plural(damaged, 'queue')} out of service`,
  ].filter(Boolean);
  return reasons.length > 0 && (
    <Alert color={searched === 0 ? 'yellow' : 'gray'} role="note" p="sm" mt="xs">
      <Text size="sm">The search leaves out {reasons.join(', and ')}.</Text>
      {keep_nothing > 0 && <HowToKeep queue={queue} />}
    </Alert>
  );
}

function Hits({ hits, named }: { hits: KeptHit[]; named: boolean }): ReactElement {
  // A queue keeps a job that was redriven or rescheduled once for each time that it entered a partition.
  const jobs = [...new Map(hits.map((hit) => [hit.message_id + hit.queue, hit])).values()]
    .sort((a, b) => b.pushed_at.localeCompare(a.pushed_at));
  return (
    <Grid rows={jobs} keyOf={(row) => row.message_id + row.queue} columns={[
      { title: 'State', cell: (row) => <HitBadge state={row.state} /> },
      { title: 'Payload', is: ['filling'],
        cell: (row) => <Excerpt queue={row.queue} id={row.message_id} text={row.excerpt} /> },
      named && { title: 'Queue', is: ['wide'], cell: (row) => <Name name={row.queue} /> },
      jobs.some((row) => row.partition) &&
        { title: 'Partition', is: ['wide'], cell: (row) => <Name name={row.partition} empty="–" /> },
      { title: 'Pushed', is: ['number'], cell: (row) => <Time at={row.pushed_at} /> },
    ]} />
  );
}

function noMatch(read: number, { unreadable, damaged }: KeptSearch['queues']): string {
  if (unreadable + damaged === 0) return 'No kept message has this text.';
  return read === 0 ? 'The search has read no message.' : 'No message that the search has read has this text.';
}

function Results({ wanted }: { wanted: Wanted }): ReactElement {
  const client = useQueryClient();
  const { data, error, isFetching, hasNextPage, fetchNextPage } = useInfiniteQuery<KeptSearch, Failure>({
    ...ON_REQUEST,
    queryKey: ['read', 'kept', wanted],
    queryFn: ({ pageParam, signal }) => get('kept', { ...wanted, ...pageParam as KeptPlace | null, all: '1' }, signal),
    initialPageParam: null,
    getNextPageParam: (part) => part.resume,
  });
  const parts = data?.pages ?? [];
  const hits = parts.flatMap((part) => part.hits);
  const searched = parts.reduce((sum, part) => sum + part.searched + part.unfinished, 0);
  const unfinished = parts.reduce((sum, part) => sum + part.unfinished, 0);
  const last = parts.at(-1);

  const [goal, setGoal] = useState({ searched: STRETCH, hits: PAGE_ROWS });
  const goesOn = hasNextPage && !error && searched < goal.searched && hits.length < goal.hits;
  useEffect(() => {
    if (goesOn && !isFetching) void fetchNextPage();
  }, [goesOn, isFetching, fetchNextPage, parts.length]);

  function searchOn(): void {
    setGoal({ searched: searched + STRETCH, hits: hits.length + PAGE_ROWS });
    if (error) void fetchNextPage();
  }

  function stop(): void {
    setGoal({ searched: 0, hits: 0 });
    void client.cancelQueries({ queryKey: ['read', 'kept'] });
  }

  const isBusy = isFetching || goesOn;
  return (
    <div aria-busy={isBusy || undefined}>
      {isBusy && (
        <Group gap="xs" py="xs" role="status">
          <Loader size="xs" /><Text size="sm">Searched {plural(searched, 'message')}…</Text>
          <Button variant="default" size="xs" onClick={stop}>Stop</Button>
        </Group>
      )}
      {error && !error.general && <ProblemNote problem={error.problem} />}
      {!isBusy && last && (hasNextPage ? (
        <Alert color="yellow" role="status" p="sm" my="xs">
          <Group gap="xs" justify="space-between">
            <Text size="sm">
              The search has <b>not covered everything</b>.
              {last.left > 0
                ? ` It has read ${count(searched)} of ${plural(searched + last.left, 'message')} that the queues keep, and no delayed job or dead letter yet.`
                : ` It has read ${plural(searched, 'message')}, but not all unfinished jobs and dead letters.`}
            </Text>
            <Button variant="default" size="xs" onClick={searchOn}>Search on</Button>
          </Group>
        </Alert>
      ) : last.queues.searched + unfinished > 0 && (
        <Text size="sm" role="status" my="xs">
          The search has read all that is kept: {plural(searched - unfinished, 'message')} in {plural(last.queues.searched, 'queue')}
          {unfinished > 0 && `, and ${plural(unfinished, 'unfinished job')} or ${unfinished === 1 ? 'dead letter' : 'dead letters'}, counted for each group`}.
        </Text>
      ))}
      {!isBusy && !last && !error && <Empty>The search was stopped.</Empty>}
      {hits.length > 0 && <Hits hits={hits} named={wanted.queue === undefined} />}
      {!isBusy && last && hits.length === 0 &&
        <Empty>{hasNextPage ? 'No match so far.' : noMatch(searched, last.queues)}</Empty>}
      {last && <LeftOut queues={last.queues} queue={wanted.queue} />}
    </div>
  );
}

function Form({ given, hasQueue, onSearch }: {
  given: Wanted; hasQueue: boolean; onSearch: (wanted: Wanted) => void
}): ReactElement {
  const [typed, setTyped] = useState(given);
  const field = (name: keyof Wanted, label: string, more: object = {}): ReactElement => (
    <TextInput type="search" label={label} value={typed[name] ?? ''} {...more}
      onChange={(event) => setTyped({ ...typed, [name]: event.target.value })} />
  );
  return (
    <form role="search" className="filters" onSubmit={(event) => {
      event.preventDefault();
      onSearch({ text: typed.text, queue: typed.queue || undefined, key: typed.key || undefined });
    }}>
      {field('text', 'Payload contains',
        { 'className': 'longer', 'data-search': true, 'required': true, 'withAsterisk': false })}
      {!hasQueue && field('queue', 'Only in the queue')}
      {field('key', 'Only with the partition')}
      <Button type="submit">Search</Button>
    </form>
  );
}

/** `within` is the queue on whose page the search is. */
export function PayloadSearch({ within }: { within?: Queue }): ReactElement {
  const [{ text = '', queue, key }, change] = useParams();
  const client = useQueryClient();
  const [round, setRound] = useState(0);
  const given = { text, queue, key };

  // Each search begins anew, and does not show an answer that the page has kept.
  function search(wanted: Wanted): void {
    client.removeQueries({ queryKey: ['read', 'kept'] });
    setRound(round + 1);
    change({ ...wanted });
  }

  const title = 'Search by payload';
  if (within && !keepsJobs(within)) return <Panel title={title}><HowToKeep queue={queue} /></Panel>;
  return (
    <Panel title={title}
      note="Reads the jobs that queues keep with consumed_retention, the newest of each partition first, and then all unfinished ones. Spaces and case do not count.">
      <Form key={JSON.stringify(given)} given={given} hasQueue={within !== undefined} onSearch={search} />
      {text && <Results key={JSON.stringify([given, round])} wanted={given} />}
    </Panel>
  );
}

export function Search(): ReactElement {
  useTitle('Search by payload');
  return <Stack><WaysToFind current="search" /><PayloadSearch /></Stack>;
}
