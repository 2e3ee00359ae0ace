// The pieces that several views have.
import { Alert, Badge, Button, Group, Paper, Skeleton, Stack, Text, Title } from '@mantine/core';
import { createContext, use, useId, useRef } from 'react';
import type { ReactElement, ReactNode } from 'react';
import { Link } from 'wouter';
import type { Copy, End, HitState, Problem } from '../common/answers';
import type { State } from '../common/requests';
import { useRead } from './api';
import type { Failure, Read } from './api';
import { count, duration, local, relative } from './format';
import { to, useParams } from './routes';

export const STATES: Record<State, { title: string; colour: string; meaning: string }> = {
  ready: { title: 'Ready', colour: 'blue', meaning: 'These wait for a consumer. They need not run in the order of this list.' },
  leased: { title: 'Leased', colour: 'violet', meaning: 'Consumers hold these now.' },
  retrying: { title: 'Retrying', colour: 'orange', meaning: 'These have failed, and wait for their next attempt.' },
  delayed: { title: 'Delayed', colour: 'cyan', meaning: 'These were pushed or rescheduled for later.' },
  paused: { title: 'Paused', colour: 'yellow', meaning: 'Each of these holds the pause of its partition. To resume the partition, run it now.' },
  dead: { title: 'Dead', colour: 'red', meaning: 'These have failed for good, and stay until you act.' },
};

export function StateBadge({ state }: { state: State }): ReactElement {
  return <Badge color={STATES[state].colour}>{state}</Badge>;
}

export const ENDS: Record<End, { colour: string; meaning: string }> = {
  done: { colour: 'teal', meaning: 'No group waits for this message any more.' },
  failed: { colour: 'yellow', meaning: 'The message has failed for good, and has no dead letter any more.' },
  expired: { colour: 'yellow', meaning: 'Its time to live ended before it was done.' },
  deleted: { colour: 'yellow', meaning: 'The message was deleted before it was done.' },
  replaced: { colour: 'yellow', meaning: 'A later push has replaced the message before it was done.' },
  finished: { colour: 'gray', meaning: 'No group waits for this message any more. Nothing tells whether it was done or removed.' },
};

export function HitBadge({ state }: { state: HitState }): ReactElement {
  return <Badge color={{ ...STATES, ...ENDS }[state].colour}>{state}</Badge>;
}

export function Panel({ title, note, tools, children }: { title: string; note?: ReactNode; tools?: ReactNode; children: ReactNode }): ReactElement {
  const id = useId();
  return (
    <Paper component="section" aria-labelledby={id} className="panel">
      <Group justify="space-between" gap="xs" mb="xs" align="flex-start">
        <div>
          <Title order={2} size="h5" id={id}>{title}</Title>
          {note && <Text size="xs" c="dimmed">{note}</Text>}
        </div>
        {tools}
      </Group>
      {children}
    </Paper>
  );
}

export function ProblemNote({ problem, children }: { problem: Problem; children?: ReactNode }): ReactElement {
  return (
    <Alert color={['privilege', 'missing', 'token'].includes(problem.kind) ? 'yellow' : 'red'} title={problem.title}>
      <Stack gap={6} align="flex-start">
        {problem.detail && <Text size="sm" className="prose">{problem.detail}</Text>}
        {problem.hint && <Text size="sm" className="prose">{problem.hint}</Text>}
        {children}
      </Stack>
    </Alert>
  );
}

/** Shows the answer of a read. The last answer stays through a passing problem, and with it a selection. The frame shows general problems. */
export function Loaded<Data>({ read, height = 80, children }: { read: Read<Data>; height?: number; children: (data: Data) => ReactNode }): ReactNode {
  const last = useRef<Failure | null>(null);
  if (!read.isPending || !read.isFetched) last.current = read.error;
  const failure = last.current;
  const kind = failure?.problem.kind;

  return (
    <>
      {failure && !failure.general && (
        <ProblemNote problem={failure.problem}>
          {kind === 'timeout' && <Button variant="default" size="xs" loading={read.isFetching} onClick={() => void read.refetch()}>Try again</Button>}
        </ProblemNote>
      )}
      {read.data !== undefined && kind !== 'missing' && kind !== 'privilege' && children(read.data)}
      {read.data === undefined && !failure && <Skeleton height={height} animate={false} aria-busy />}
    </>
  );
}

export function Empty({ children }: { children: ReactNode }): ReactElement {
  return <Text size="sm" c="dimmed" py="md" ta="center">{children}</Text>;
}

/** Stands in for buttons that the console or its role may not use. The children say what they would do. */
export function WhyNot({ needs, children }: { needs: string; children: string }): ReactNode {
  const { data: status } = useRead('status', {}, 10_000);
  if (!status) return null;
  const reasons = { switch: 'the console is read-only', standby: 'this server is a standby', transactions: 'the transactions of this role are read-only' };
  return <Text size="xs" c="dimmed" mt={4}>You cannot {children}, because {status.read_only ? reasons[status.read_only] : `this role lacks the privilege ${needs}`}.</Text>;
}

export function Go({ href, children }: { href: string; children: ReactNode }): ReactElement {
  return <Link href={href} className="go">{children}</Link>;
}

/** A line of JSON that leads to its message. */
export function Excerpt({ queue, id, text }: { queue: string; id: string; text: string | null }): ReactElement {
  return <div className="excerpt"><Go href={to('message', { queue, id })}><bdi className="mono clipped">{text ?? id}</bdi></Go></div>;
}

/** A name that a user chose. The default group and the default partition have an empty one. */
export function Name({ name, empty = 'default' }: { name: string | null; empty?: string }): ReactElement {
  return name ? <bdi className="name">{name}</bdi> : <span className="faint">{name === null ? '–' : empty}</span>;
}

export function GroupOf({ copy: { consumer_group, shared } }: { copy: Copy }): ReactElement {
  return shared === undefined ? <Name name={consumer_group} /> : <span className="faint">all groups</span>;
}

/** Stands in for the column "Group", for which a phone has no room. */
export function InGroup({ name }: { name: string }): ReactElement {
  return <Text size="xs" c="dimmed" className="narrow">in the group <Name name={name} /></Text>;
}

export function Count({ n, alarming }: { n: number | null; alarming?: boolean }): ReactElement {
  return <span className={!n ? 'faint' : alarming ? 'alarming' : undefined}>{count(n)}</span>;
}

/** Changes every few seconds, so that ages move on although their data stays the same. */
export const Tick = createContext(0);

export function Time({ at, none = '–' }: { at: string | null; none?: string }): ReactElement {
  use(Tick);
  return at === null ? <span className="faint">{none}</span> : <time dateTime={at} title={local(at)}>{relative(at, Date.now())}</time>;
}

/** The time of something that is yet to happen. Once it has passed, this says for how long it has been due. */
export function NextTime({ at }: { at: string | null }): ReactElement {
  use(Tick);
  const overdue = at === null ? 0 : Math.round((Date.now() - Date.parse(at)) / 1000);
  return at !== null && overdue > 1 ? <time dateTime={at} title={local(at)}>due for {duration(overdue)}</time> : <Time at={at} />;
}

/** An entry of a list with the class `timeline`. It shows its day if the entry before it, at the time `after`, has another. */
export function Moment({ at, after, colour, children }: { at: string; after?: string; colour: string; children: ReactNode }): ReactElement {
  const [day, time] = local(at).split(' ');
  return (
    <li>
      <time dateTime={at} title={at}>{time}{day !== (after && local(after).split(' ')[0]) && <small> {day}</small>}</time>
      <i style={{ background: `var(--mantine-color-${colour}-6)` }} />
      <div>{children}</div>
    </li>
  );
}

/** The time of a death. In a queue with very many dead letters, the server looks for it only if the address has `deaths`. */
export function DiedAt({ at }: { at?: string | null }): ReactElement {
  const [, change] = useParams();
  if (at !== undefined) return <Time at={at} />;
  return <Button variant="subtle" size="compact-xs" onClick={() => change({ deaths: 'all' }, true)}>Show when</Button>;
}

export interface Figure { label: string; value: string; alarming?: boolean; href?: string }

export function Figures({ figures }: { figures: Figure[] }): ReactElement {
  return (
    <dl className="figures">
      {figures.map(({ label, value, alarming, href }) => (
        <div key={label}>
          <dt>{label}</dt>
          <dd className={alarming ? 'alarming' : undefined}>{href ? <Link href={href}>{value}</Link> : value}</dd>
        </div>
      ))}
    </dl>
  );
}

export interface Column<Row> {
  title: string;
  head?: ReactNode;
  cell: (row: Row) => ReactNode;
  /** `wide` columns are left out on a phone, `main` gets a larger share of the room, and `filling` all that is spare. */
  is?: ('number' | 'wide' | 'main' | 'filling')[];
  sorted?: 'ascending' | 'descending';
}

/** Rows consist of plain elements, because hundreds of the library's components would double the time until a list shows. */
export function Grid<Row>({ rows, columns, keyOf, marked }: {
  rows: Row[]; columns: (Column<Row> | false)[]; keyOf?: (row: Row) => string; marked?: (row: Row) => boolean;
}): ReactElement {
  const shown = columns.filter((column) => column !== false);
  return (
    <div className="scrolls">
      <table>
        <thead>
          <tr>
            {shown.map(({ title, head, is, sorted }) => <th key={title} className={is?.join(' ')} aria-sort={sorted}>{head ?? title}</th>)}
          </tr>
        </thead>
        <tbody>
          {rows.map((row, i) => (
            <tr key={keyOf?.(row) ?? i} className={marked?.(row) ? 'marked' : undefined}>
              {shown.map(({ title, cell, is }) => <td key={title} className={is?.join(' ')}>{cell(row)}</td>)}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}

/** Preformatted text. It can have the focus, so that the keyboard scrolls it. */
export function Listing({ label, children }: { label: string; children: ReactNode }): ReactElement {
  return <pre className="listing" role="group" aria-label={label} tabIndex={0}>{children}</pre>;
}
