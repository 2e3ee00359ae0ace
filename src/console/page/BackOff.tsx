// The pause of a queue whose jobs have found another service unavailable: its end, its reason, and the way to end it.
import { Button, Stack, Text } from '@mantine/core';
import type { ReactElement, ReactNode } from 'react';
import type { BackOff as Found, Finding, Queue } from '../common/answers';
import { useDialog } from './ActionDialog';
import { useRead } from './api';
import { EndBackOffDialog } from './dialogs';
import { isBackOff, useHealth } from './Findings';
import { local, plural } from './format';
import { Count, Go, Grid, InGroup, Loaded, Name, NextTime, Panel, Time, WhyNot } from './parts';
import { to } from './routes';

/** Only the finding has the end of a group's pause, since a key that is refused shows its own wait. */
const pauseIn = ({ detail }: Finding): string | undefined => /Pops wait for .*/.exec(detail)?.[0];

function Details({ queue, found: { pauses, errors }, refused, paused }: {
  queue: Queue; found: Found; refused: string[]; paused: Finding[]
}): ReactElement {
  const open = useDialog();
  const groups = [...new Set([...refused, ...pauses.map((pause) => pause.consumer_group)])];
  const reasons = errors.filter((row) => groups.includes(row.consumer_group));
  const named = queue.groups.length > 1;
  const retriesOf = (group: string): string =>
    to('messages', { queue: queue.queue, state: 'retrying', group: named ? group : undefined });
  const outlook = paused.length + pauses.length > 0 ? 'More workers would not help.' : 'The pause is over, but these jobs keep their own waits.';
  return (
    <Panel title="Back-off" note={`Jobs have said that a service which they call is unavailable. ${outlook}`}
      tools={queue.may.manage &&
        <Button size="xs" onClick={() => open(<EndBackOffDialog queue={queue} />)}>End the back-off</Button>}>
      <Stack gap={6}>
        {paused.map((finding) => (
          <Text key={finding.consumer_group} size="sm">{named && <b><Name name={finding.consumer_group} />: </b>}<b>{pauseIn(finding)}</b></Text>
        ))}
        {pauses.map(({ consumer_group, keys, messages, keys_until }) => (
          <Text key={consumer_group} size="sm">
            {named && <b><Name name={consumer_group} />: </b>}
            The back-off holds back {plural(messages, 'message')}{keys > 1 && ` in ${plural(keys, 'partition')}`}.
            {keys_until !== null && <> A refused partition has a wait of its own, and the last partition goes on <Time at={keys_until} />, at {local(keys_until)}.</>}
          </Text>
        ))}
        {reasons.length > 0 && (
          <Grid rows={reasons} columns={[
            { title: 'Last errors of all retries, refused or not', is: ['filling'], cell: ({ consumer_group, error }) => (
              <>
                <Go href={retriesOf(consumer_group)}><bdi className="prose">{error ?? 'This role may not read errors.'}</bdi></Go>
                {named && <InGroup name={consumer_group} />}
              </>
            ) },
            named && { title: 'Group', is: ['wide'], cell: (row) => <Name name={row.consumer_group} /> },
            { title: 'Jobs', is: ['number'], cell: (row) => <Count n={row.jobs} /> },
            { title: 'Next attempt', is: ['number'], cell: (row) => <NextTime at={row.next_at} /> },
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
      const paused = findings.filter(pauseIn);
      const waits = found.errors.some((row) => row.waits && refused.includes(row.consumer_group));
      return (paused.length + found.pauses.length > 0 || waits) && <Details queue={queue} found={found} refused={refused} paused={paused} />;
    }}</Loaded>
  );
}
