// The pause of a queue whose jobs have found another service unavailable: its end, its reason, and the way to end it.
import { Button, Stack, Text } from '@mantine/core';
import type { ReactElement, ReactNode } from 'react';
import type { BackOff as Found, Queue } from '../common/answers';
import { useDialog } from './ActionDialog';
import { useRead } from './api';
import { EndBackOffDialog } from './dialogs';
import { isBackOff, useHealth } from './Findings';
import { local, plural } from './format';
import { Count, Go, Grid, Loaded, Name, Panel, Time, WhyNot } from './parts';
import { to } from './routes';

function Details({ queue, found: { pauses, errors }, refused, isPaused }: {
  queue: Queue; found: Found; refused: string[]; isPaused: boolean
}): ReactElement {
  const open = useDialog();
  const groups = [...new Set([...refused, ...pauses.map((pause) => pause.consumer_group)])];
  const reasons = errors.filter((row) => groups.includes(row.consumer_group));
  const named = queue.groups.length > 1;
  const retriesOf = (group: string): string =>
    to('messages', { queue: queue.queue, state: 'retrying', group: named ? group : undefined });
  const outlook = isPaused ? 'More workers would not help.' : 'The pause is over, but these jobs keep their own waits.';
  return (
    <Panel title="Back-off" note={`Jobs have said that a service which they call is unavailable. ${outlook}`}
      tools={queue.may.manage &&
        <Button size="xs" onClick={() => open(<EndBackOffDialog queue={queue} />)}>End the back-off</Button>}>
      <Stack gap={6}>
        {pauses.map(({ consumer_group, keys, messages, blocked_until }) => (
          <Text key={consumer_group} size="sm">
            {named && <b><Name name={consumer_group} />: </b>}
            The pause holds back {plural(messages, 'message')}{keys > 1 && ` in ${plural(keys, 'key')}`}
            {blocked_until !== null && <>, and ends <b><Time at={blocked_until} /></b>, at {local(blocked_until)}</>}.
          </Text>
        ))}
        {reasons.length > 0 && (
          <Grid rows={reasons} columns={[
            { title: 'Last error of the jobs that wait', is: ['filling'], cell: ({ consumer_group, error }) => (
              <Go href={retriesOf(consumer_group)}><bdi className="prose">{error ?? 'This role may not read errors.'}</bdi></Go>
            ) },
            named && { title: 'Group', cell: (row) => <Name name={row.consumer_group} /> },
            { title: 'Jobs', is: ['number'], cell: (row) => <Count n={row.jobs} /> },
            { title: 'Next attempt', is: ['number'], cell: (row) => <Time at={row.next_at} /> },
          ]} />
        )}
        {!queue.may.manage && <WhyNot needs="manage">end it</WhyNot>}
      </Stack>
    </Panel>
  );
}

/** Shows nothing unless something waits. The findings about a back-off last longer, until a job succeeds. */
export function BackOff({ queue }: { queue: Queue }): ReactNode {
  const findings = useHealth(queue.queue).data?.kinds.flatMap((kind) => kind.first).filter(isBackOff) ?? [];
  const refused = findings.map((finding) => finding.consumer_group ?? '');
  const read = useRead('back-off', { queue: queue.queue, refused: refused.length > 0 ? '1' : undefined });
  return (
    <Loaded read={read} height={0}>{(found) => {
      const isPaused = found.pauses.length > 0 || findings.some(({ detail }) => detail.includes('Pops wait for'));
      const waits = found.errors.some((row) => row.waits && refused.includes(row.consumer_group));
      return (isPaused || waits) && <Details queue={queue} found={found} refused={refused} isPaused={isPaused} />;
    }}</Loaded>
  );
}
