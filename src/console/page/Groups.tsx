// The consumer groups of a queue, with the pause and the limits of each.
import { Badge, Button, Flex, Text, VisuallyHidden } from '@mantine/core';
import { useState } from 'react';
import type { ReactElement } from 'react';
import type { Group, Queue } from '../common/answers';
import { GROUP_OPTIONS } from '../common/options';
import { ActionDialog, useDialog } from './ActionDialog';
import { count, duration, plural, readable } from './format';
import { Field } from './Options';
import { Count, Empty, Go, Grid, Name, Panel, Time } from './parts';
import { popsArePaused } from './pauses';
import { to } from './routes';
import { changesOf } from './unsaved';
import type { Edits } from './unsaved';

/** The default of retry_limit in a numbered queue. */
const NUMBERED_RETRY_LIMIT = 3;

interface OfGroup { queue: Queue; group: Group }

/** The value of one of a group's options, whether it is the group's own, the queue's or the default. */
function valueIn(options: Queue['options'], name: string): string {
  if (name === 'retry_limit' && options.numbered === true) return String(options.retry_limit ?? NUMBERED_RETRY_LIMIT);
  return readable(name, options[name] ?? GROUP_OPTIONS.find((option) => option.name === name)?.standard);
}

/** The limits that hold for a group. The lack of a limit is listed only where the group differs from its queue in that. */
function Limits({ group: { options, own_options } }: { group: Group }): ReactElement {
  const [retries, rate, places] = ['retry_limit', 'rate_limit', 'concurrency_limit'].map((name) => Number(valueIn(options, name))) as [number, number, number];
  const isOwn = (...names: string[]): boolean => names.some((name) => name in own_options);
  const limits = [
    { exists: true, own: isOwn('retry_limit'), text: retries < 0 ? 'endless retries' : `${count(retries)} ${retries === 1 ? 'retry' : 'retries'}` },
    { exists: rate > 0, own: isOwn('rate_limit', 'rate_period'), text: rate > 0 ? `${count(rate)} ${rate === 1 ? 'delivery' : 'deliveries'} in ${valueIn(options, 'rate_period')}` : 'any rate' },
    { exists: places > 0, own: isOwn('concurrency_limit'), text: `${places > 0 ? plural(places, 'job') : 'any number of jobs'} at once` },
  ];
  return (
    <>
      {limits.filter(({ exists, own }) => exists || own).map(({ own, text }) => (
        <Text key={text} size="xs" c={own ? undefined : 'dimmed'} fw={own ? 600 : undefined}>{text}{own && ' (own)'}</Text>
      ))}
    </>
  );
}

function GroupPauseDialog({ queue, group }: OfGroup): ReactElement {
  const action = { kind: group.paused ? 'resume-group' : 'pause-group', queue: queue.queue, group: group.consumer_group, skip_unaffected: true } as const;
  const name = <>The group <b><Name name={group.consumer_group} /></b> of <b><Name name={queue.queue} /></b></>;
  const stillPaused = popsArePaused(queue) ? ' The pops of the whole queue are paused too, so nothing runs until you resume those.' : '';
  return group.paused ? (
    <ActionDialog title="Resume the group" action={action} verb={() => 'Resume the group'} done={() => `The group was resumed.${stillPaused}`}
      unchanged={({ answer }) => answer === 'unchanged' && 'the group was not paused'}
      effect={() => <>{name} will no longer be paused. Its paused partitions and the other groups stay as they are.{stillPaused}</>} />
  ) : (
    <ActionDialog title="Pause the group" action={action} verb={() => 'Pause the group'} done={() => 'The group was paused.'}
      unchanged={({ answer }) => answer === 'unchanged' && 'the group was paused already'}
      effect={() => (
        <>
          {name} will get no message until you resume this group. Its running jobs go on, and its messages pile up or expire.
          The other groups are not paused, and neither are pushes. But the waiting messages count toward the queue's max_bytes, if it has that limit.
        </>
      )} />
  );
}

function LimitsDialog({ queue, group: { consumer_group: group, own_options } }: OfGroup): ReactElement {
  const [edits, setEdits] = useState<Edits>({});
  const changes = changesOf(edits, own_options);
  const described = (own: Queue['options'], name: string): string => (name in own ? valueIn(own, name) : `${valueIn(queue.options, name)}, as the queue`);

  return (
    <ActionDialog title="Limits of the group" action={changes.length > 0 ? { kind: 'options', queue: queue.queue, group, changes } : null}
      verb={() => `Change ${plural(changes.length, 'limit')}`} done={() => 'The limits of the group were changed.'}
      effect={(_, { options = {} }) => changes.length > 0 && (
        <Grid rows={changes} columns={[
          { title: 'Option', is: ['main'], cell: ({ name }) => <span className="mono">{name}</span> },
          { title: 'Now', cell: ({ name }) => described(own_options, name) },
          { title: 'Will be', cell: ({ name }) => <b>{described(options, name)}</b> },
        ]} />
      )}>
      <Text size="sm">
        These limits hold only for the group <b><Name name={group} /></b> of <b><Name name={queue.queue} /></b>.
        Grey values come from the queue. Empty a field to let the group follow the queue again.
      </Text>
      <div>
        {GROUP_OPTIONS.map((option) => (
          <Field key={option.name} option={{ ...option, standard: valueIn(queue.options, option.name) }}
            value={edits[option.name] ?? readable(option.name, own_options[option.name])}
            onChange={(value) => setEdits({ ...edits, [option.name]: value })} />
        ))}
      </div>
    </ActionDialog>
  );
}

/** The reason for which a group lacks the button "Limits", if it does. */
function whyNoLimits({ queue, group }: OfGroup): string | false {
  if (queue.options.numbered === true) return 'In a numbered queue, each group has the limits of the queue.';
  return group.consumer_group === '' && 'The default group always has the limits of the queue.';
}

function Actions(of: OfGroup): ReactElement {
  const open = useDialog();
  return (
    <Flex gap={6} justify="flex-end" direction={{ base: 'column', sm: 'row' }}>
      {!whyNoLimits(of) && <Button size="compact-xs" variant="default" onClick={() => open(<LimitsDialog {...of} />)}>Limits</Button>}
      <Button size="compact-xs" variant={of.group.paused ? 'filled' : 'default'} onClick={() => open(<GroupPauseDialog {...of} />)}>
        {of.group.paused ? 'Resume group' : 'Pause group'}
      </Button>
    </Flex>
  );
}

export function Groups({ queue: details }: { queue: Queue }): ReactElement {
  const { queue, groups, may } = details;
  return (
    <Panel title="Consumer groups" note={may.manage && groups.map((group) => whyNoLimits({ queue: details, group })).find(Boolean)}>
      {groups.length === 0 ? <Empty>The queue has no group, so nobody can pop it.</Empty> : (
        <Grid rows={groups} keyOf={(row) => row.consumer_group} columns={[
          { title: 'Group', is: ['main'], cell: (row) => (
            <>
              <div className="titled">
                <Go href={to('messages', { queue, group: row.consumer_group })}><Name name={row.consumer_group} /></Go>
                {row.paused && <Badge color="yellow">paused</Badge>}
              </div>
              <Limits group={row} />
            </>
          ) },
          { title: 'Lag', is: ['number'], cell: (row) => <Count n={row.lag} /> },
          { title: 'Oldest', is: ['number'], cell: (row) => duration(row.oldest_unacked_age) },
          { title: 'Blocked', is: ['number', 'wide'], cell: (row) => <Count n={row.blocked} /> },
          { title: 'Leased', is: ['number', 'wide'], cell: (row) => <Count n={row.leased} /> },
          { title: 'Failures in a row', is: ['number', 'wide'], cell: (row) => <Count n={row.failures} alarming /> },
          { title: 'Last pop', is: may.manage ? ['number', 'wide'] : ['number'], cell: (row) => <Time at={row.last_pop} none="never" /> },
          { title: 'Last asked', is: ['number', 'wide'], cell: (row) => (row.waiters > 0 ? `${count(row.waiters)} waiting` : <Time at={row.last_poll} />) },
          may.manage && { title: 'Actions', head: <VisuallyHidden>Actions</VisuallyHidden>, is: ['number'], cell: (group) => <Actions queue={details} group={group} /> },
        ]} />
      )}
    </Panel>
  );
}
