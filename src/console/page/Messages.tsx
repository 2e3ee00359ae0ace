// The messages of a queue in one state, with their filters and actions.
import { Button, Group, Loader, NativeSelect, Paper, Pill, Progress, Text, TextInput, UnstyledButton } from '@mantine/core';
import { useState } from 'react';
import type { ReactElement } from 'react';
import { Link } from 'wouter';
import { SUMMARY_ROWS, UUID } from '../common/answers';
import type { MessageRow, Queue } from '../common/answers';
import type { Filter, State } from '../common/requests';
import { useRead, useRefresh } from './api';
import { ChangeButtons, isEarly, isNarrowed, KeyButton, mayChange, TOO_EARLY, whyNoLetters } from './dialogs';
import { count, plural, short } from './format';
import { Pages, useSkip } from './Pages';
import { usePage } from './paging';
import type { Page } from './paging';
import { Count, DiedAt, Empty, Go, Grid, GroupOf, Loaded, Name, NextTime, Panel, STATES, Time, WhyNot } from './parts';
import { QueueFrame } from './QueueFrame';
import { to, useParams } from './routes';
import type { Params } from './routes';

const FIRST_PAGE: Params = { after: undefined, before: undefined };
const DUE: Partial<Record<State, string>> = { leased: 'Lease ends', retrying: 'Next attempt', delayed: 'Due' };

function States({ queue, filter }: { queue: Queue; filter: Filter }): ReactElement {
  const { data: counts } = useRead('counts', { queue: queue.queue, group: filter.group });

  // Most queues never have a paused key.
  const hasTab = (state: State): boolean => state !== 'paused' || state === filter.state || Boolean(counts?.paused.count);

  function figure(state: State): string {
    // A figure would not be the length of a list that a search has shortened.
    if (!counts || (filter.key ?? filter.id ?? filter.text) !== undefined) return '';
    if (counts[state].exact) return count(counts[state].count);

    // For a long list the views may know more, but only for all groups. Their `ready` includes due retries and expired messages.
    const known: Partial<Record<State, string>> = { leased: count(queue.leased), dead: count(queue.dead) };
    if (counts.retrying.exact) known.ready = `about ${short(queue.ready + queue.blocked)}`;
    return (filter.group === undefined ? known[state] : undefined) ?? `${count(counts[state].count)}+`;
  }
  return (
    <nav className="states" aria-label="State">
      {(Object.keys(STATES) as State[]).filter(hasTab).map((state) => (
        <Link key={state} href={to('messages', { ...filter, state, reason: undefined })} aria-current={state === filter.state ? 'page' : undefined}>
          <span><i style={{ background: `var(--mantine-color-${STATES[state].colour}-6)` }} />{STATES[state].title}</span> <b>{figure(state)}</b>
        </Link>
      ))}
    </nav>
  );
}

function Reasons({ filter: { queue, group, reason: chosen }, hasGroups }: { filter: Filter; hasGroups: boolean }): ReactElement {
  const [{ counted }, change] = useParams();
  const read = useRead('reasons', { queue, group, all: counted && '1', skip: useSkip('reasons', SUMMARY_ROWS) });
  if (read.data?.letters === 0) return <Pages name="reasons" />;
  return (
    <Panel title="Reasons" note={read.data?.sampled && `Among ${hasGroups && group === undefined ? 'only' : 'the newest'} ${plural(read.data.letters, 'dead letter')}`}
      tools={read.data?.sampled && <Button variant="default" size="xs" onClick={() => change({ counted: 'all' }, true)}>Count all</Button>}>
      <Loaded read={read}>{({ reasons, letters }) => (
        <div className="reasons">
          {reasons.map(({ reason, count: n }) => (
            <UnstyledButton key={reason} aria-pressed={reason === chosen} onClick={() => change({ reason: reason === chosen ? undefined : reason, ...FIRST_PAGE })}>
              <b>{count(n)}</b> <Progress value={100 * n / letters} color="red" size="sm" aria-hidden /> <bdi className="clipped">{reason}</bdi>
            </UnstyledButton>
          ))}
        </div>
      )}</Loaded>
      {read.data && <Pages name="reasons" total={read.data.total} rows={SUMMARY_ROWS} />}
    </Panel>
  );
}

function PauseOrResume({ queue, filter: { state, group }, partition }: { queue: Queue; filter: Filter; partition: string }): ReactElement {
  const holders = useRead('messages', { queue: queue.queue, state: 'paused', key: partition, group }).data?.rows ?? [];
  const isPaused = holders.length > 0 && new Set(holders.map((row) => row.consumer_group)).size >= (group === undefined ? queue.groups.length : 1);
  return <KeyButton kind={state === 'paused' || isPaused ? 'resume' : 'pause'} queue={queue} partition={partition} group={group} />;
}

function Filters({ queue, filter }: { queue: Queue; filter: Filter }): ReactElement {
  const [, change] = useParams();
  const refresh = useRefresh();
  const given = { key: filter.key ?? '', id: filter.id ?? '', text: filter.text ?? '' };
  const [draft, setDraft] = useState({ given, typed: given });

  // The fields follow the address, as after the browser's Back.
  if (JSON.stringify(draft.given) !== JSON.stringify(given)) setDraft({ given, typed: given });
  const { key, id, text } = draft.typed;
  const badId = id.trim() !== '' && !UUID.test(id.trim());
  const field = (name: keyof typeof given, label: string, more: object = {}): ReactElement => (
    <TextInput type="search" size="xs" label={label} value={draft.typed[name]} {...more}
      onChange={(event) => setDraft({ given, typed: { ...draft.typed, [name]: event.target.value } })} />
  );
  const pill = (label: string, name: string, noun = name): ReactElement => (
    <Pill withRemoveButton maw="100%" removeButtonProps={{ 'aria-label': `Remove the filter on the ${noun}`, 'aria-hidden': false, 'tabIndex': 0 }}
      onRemove={() => change({ [name]: undefined, ...FIRST_PAGE })}>{label}</Pill>
  );

  return (
    <form role="search" className="filters" onSubmit={(event) => {
      event.preventDefault();
      if (JSON.stringify(draft.typed) === JSON.stringify(given)) void refresh();
      if (!badId) change({ key: key === given.key ? filter.key : key || undefined, id: id.trim() || undefined, text: text || undefined, ...FIRST_PAGE });
    }}>
      {queue.may.read && field('text', 'Payload contains', { 'data-search': true, 'className': 'longer' })}
      {field('key', 'Partition')}
      {field('id', badId ? 'Id, which is a UUID' : 'Id', { error: badId })}
      {(queue.groups.length > 1 || filter.group !== undefined) && (
        <NativeSelect size="xs" label="Group" value={filter.group === undefined ? 'all' : `=${filter.group}`}
          data={[{ label: 'All groups', value: 'all' }, ...queue.groups.map(({ consumer_group: name }) => ({ label: name || 'default', value: `=${name}` }))]}
          onChange={({ target: { value } }) => change({ group: value === 'all' ? undefined : value.slice(1), ...FIRST_PAGE })} />
      )}
      <Button type="submit" variant="default" size="xs">Filter</Button>
      {filter.key && <PauseOrResume queue={queue} filter={filter} partition={filter.key} />}
      {(filter.key === '' || filter.reason !== undefined) && (
        <Group gap="xs" w="100%">{filter.key === '' && pill('Without a partition', 'key', 'partition')}{filter.reason !== undefined && pill(`Reason: ${filter.reason}`, 'reason')}</Group>
      )}
    </form>
  );
}

function Pager({ page }: { page: Page }): ReactElement | null {
  const [, change] = useParams();
  const button = (label: string, enabled: boolean, params: Params): ReactElement =>
    <Button variant="default" size="xs" disabled={!enabled} onClick={() => change({ ...FIRST_PAGE, ...params })}>{label}</Button>;
  const [earlier, later] = [page.before !== undefined, page.after !== undefined];
  return earlier || later ? (
    <Group component="nav" aria-label="Pages" gap="xs" justify="flex-end" mt="sm">
      {button('First', earlier, {})}
      {button('Previous', earlier, { before: page.before })}
      {button('Next', later, { after: page.after })}
      {button('Last', later, { before: 'end' })}
    </Group>
  ) : null;
}

function DeadOrder({ byGroup }: { byGroup?: boolean }): ReactElement {
  const [{ order }, change] = useParams();
  if (!byGroup) return <> The newest come first.</>;
  return (
    <>
      {' '}They come group by group, each with its newest first.
      {!order && <Button variant="subtle" size="compact-xs" onClick={() => change({ order: 'time', deaths: 'all', ...FIRST_PAGE })}>Sort all by time</Button>}
    </>
  );
}

const keyOf = (row: MessageRow): string => row.shared ?? `${row.message_id} ${row.consumer_group}`;

/** The selection lasts over refreshes and pages, and ends with the filter. */
function List({ queue, filter }: { queue: Queue; filter: Filter }): ReactElement {
  const [{ after, before, deaths, order }] = useParams();
  const { read, search, stop } = usePage(filter, after, before, deaths && '1', order && '1');
  const [picked, setPicked] = useState(new Map<string, MessageRow>());
  const { state, id } = filter;
  const changes = mayChange(queue, state);
  const filtered = isNarrowed(filter);
  const target = { filter, picked: picked.size > 0 ? [...picked.values()].flatMap((row) => (row.message_id ? { id: row.message_id, group: row.consumer_group } : [])) : undefined };

  // Without a selection, the page knows all messages of an action only if it shows the whole list.
  const isWhole = read.data !== undefined && (read.data.before ?? read.data.after) === undefined;
  const known = picked.size > 0 ? [...picked.values()] : isWhole ? read.data.rows : [];
  const areEarly = known.length > 0 && known.every(isEarly);

  function pick(rows: MessageRow[], on: boolean): void {
    const next = new Map(picked);
    for (const row of rows) {
      if (on && row.message_id !== null) next.set(keyOf(row), row);
      else next.delete(keyOf(row));
    }
    setPicked(next);
  }

  const table = (rows: MessageRow[]): ReactElement => {
    const chosen = rows.filter((row) => picked.has(keyOf(row))).length;
    return (
      <Grid rows={rows} keyOf={(row) => row.place} marked={(row) => picked.has(keyOf(row))} columns={[
        changes && {
          title: 'Select',
          head: (
            <input type="checkbox" aria-label="Select this page" checked={chosen > 0} onChange={() => pick(rows, chosen === 0)}
              ref={(box) => { if (box) box.indeterminate = chosen > 0 && chosen < rows.length; }} />
          ),
          cell: (row) => row.message_id && (
            <input type="checkbox" aria-label={`Select ${row.message_id}`} checked={picked.has(keyOf(row))} onChange={(event) => pick([row], event.target.checked)} />
          ),
        },
        {
          title: 'Message', is: ['filling'],
          cell: ({ message_id, excerpt, last_error }) => (
            <div className="excerpt">
              {message_id === null ? <span className="faint">No id is known</span> : (
                <Go href={to('message', { queue: queue.queue, id: message_id })}><bdi className="mono clipped">{excerpt ?? message_id}</bdi></Go>
              )}
              {last_error !== null && <bdi className="alarming clipped">{last_error}</bdi>}
            </div>
          ),
        },
        rows.some((row) => row.partition) && { title: 'Partition', is: ['wide'], cell: (row) => <span className="brief"><Name name={row.partition} empty="–" /></span> },
        queue.groups.length > 1 && { title: 'Group', cell: (row) => <span className="brief"><GroupOf copy={row} /></span> },
        rows.some((row) => row.priority) && { title: 'Priority', is: ['number', 'wide'], cell: (row) => <Count n={row.priority} /> },
        { title: 'Attempts', is: ['number', 'wide'], cell: (row) => <span className={row.attempt ? undefined : 'faint'}>{count(row.attempt)}</span> },
        { title: 'Pushed', is: DUE[state] || state === 'dead' ? ['number', 'wide'] : ['number'], cell: (row) => <Time at={row.pushed_at} /> },
        DUE[state] !== undefined && { title: DUE[state], is: ['number'], cell: (row) => (state === 'retrying' ? <NextTime at={row.visible_at} /> : <Time at={row.visible_at} />) },
        state === 'dead' && { title: 'Died', is: ['number'], cell: (row) => <DiedAt at={row.died_at} /> },
      ]} />
    );
  };

  return (
    <>
      <Group justify="space-between" gap="xs" className="toolbar">
        <Text size="xs" c="dimmed">
          {STATES[state].meaning}{state === 'dead' && read.data && <DeadOrder byGroup={read.data.byGroup} />}
          {!queue.may.read && ' This role may not read payloads and errors.'}
          {state === 'delayed' && queue.may.read && <> So are <Go href={to('long-jobs', { queue: queue.queue })}>long jobs</Go> that wait.</>}
          {changes && <> {whyNoLetters(queue, state) || (areEarly && TOO_EARLY)}</>}
        </Text>
        {!changes && <WhyNot needs={state === 'dead' ? 'manage' : 'pop or manage'}>change them</WhyNot>}
        {changes && (
          <Group gap="xs" role="group" aria-label="Actions">
            {picked.size > 0 && <Button variant="subtle" size="compact-xs" onClick={() => setPicked(new Map())}>Clear</Button>}
            <Text size="xs" fw={600}>{picked.size > 0 ? `${count(picked.size)} selected` : filtered ? 'All that match' : `All ${state} messages`}</Text>
            <ChangeButtons queue={queue} target={target} without={areEarly ? ['reject'] : []}
              disabled={picked.size === 0 && !read.data?.rows.length && !search?.rows.length} onDone={() => setPicked(new Map())} />
          </Group>
        )}
      </Group>
      {search && read.isPending ? (
        <>
          {search.rows.length > 0 && table(search.rows)}
          <Group gap="xs" justify="center" py="md" role="status">
            <Loader size="xs" /><Text size="sm">Searched {plural(search.searched, 'message')}…</Text><Button variant="default" size="xs" onClick={stop}>Stop</Button>
          </Group>
        </>
      ) : (
        <Loaded read={read} height={200}>{(page) => (
          <>
            {page.rows.length > 0 && table(page.rows)}
            {page.stoppedAfter !== undefined && <Empty>The search was stopped after {plural(page.stoppedAfter, 'message')}.</Empty>}
            {page.rows.length === 0 && page.stoppedAfter === undefined && (
              <Empty>
                {after ?? before ? 'This page has no messages any more.' : filtered ? `No ${state} message matches.` : `No message is ${state}.`}
                {id && <> <Go href={to('message', { queue: queue.queue, id })}>Look for this id in every state</Go></>}
              </Empty>
            )}
            <Pager page={page} />
          </>
        )}</Loaded>
      )}
    </>
  );
}

export function Messages(): ReactElement {
  const [{ state: asked = '', group, key, id, text, reason }] = useParams();
  const state = Object.hasOwn(STATES, asked) ? asked as State : 'ready';
  return (
    <QueueFrame tab={state === 'dead' ? 'Dead letters' : 'Messages'}>{(queue) => {
      const filter = { queue: queue.queue, state, group, key, id, text, reason };
      return (
        <>
          <States queue={queue} filter={filter} />
          {state === 'dead' && queue.may.read && <Reasons filter={filter} hasGroups={queue.groups.length > 1} />}
          <Paper component="section" aria-label="Messages" className="panel">
            <Filters queue={queue} filter={filter} />
            <List key={JSON.stringify(filter)} queue={queue} filter={filter} />
          </Paper>
        </>
      );
    }}</QueueFrame>
  );
}
