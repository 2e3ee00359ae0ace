// What keeps one job from going on: a session's lock, or the state of its key.
import { Alert, Stack, Text } from '@mantine/core';
import type { ReactElement } from 'react';
import type { BlockedKey, Blocker, Queue } from '../common/answers';
import { useRead } from './api';
import { limitBehind } from './limits';
import { Listing, Loaded, Name, Time } from './parts';
import { groupIsPaused } from './pauses';

/** The reasons of qlog_blocked_partitions. */
const REASONS: Record<string, string> = {
  lease: 'A consumer holds an earlier message of its partition.',
  retry: 'An earlier message of its partition waits for its next attempt.',
  delay: 'An earlier message of its partition sleeps, waits for an event or was rescheduled.',
  pause: 'Pops are paused, for the queue or for its partition.',
  back_off: 'A job has found its service unavailable, so the group or the partition backs off.',
  order: 'An earlier message of its partition is being committed, or is becoming a dead letter.',
  limit: 'Too many messages are leased.',
  memory: 'The queue has reached its share of the memory.',
};

const IN_LINE = 'Many jobs have met conflicts. This one, or an earlier one of its partition, waits in line for its next try.';

const EXPLANATIONS = {
  statement: { certain: 'The job waits for a lock of this session.', perhaps: 'The job\'s worker waits for a lock of this session, for this job or for other work.' },
  message: { certain: 'This session has locked the message, or an earlier one of its partition.', perhaps: 'This session has locked messages of the queue, perhaps this one.' },
};

/** pg_stat_activity has this text in place of a statement of another role. */
const isShown = (query: string | null): query is string => Boolean(query) && query !== '<insufficient privilege>';

function Session({ blocker }: { blocker: Blocker }): ReactElement {
  const { pid, lock, certain, waiting_query, name, role, host, state, xact_start, query } = blocker;
  const title = `${certain ? 'Blocked' : 'Perhaps blocked'} by ${pid === 0 ? 'a prepared transaction' : `the session with pid ${pid}`}`;
  return (
    <Alert color={certain ? 'orange' : 'yellow'} title={title} role="note" className="blocker">
      <Stack gap={6}>
        <Text size="sm">{EXPLANATIONS[lock][certain ? 'certain' : 'perhaps']}</Text>
        {pid !== 0 && (
          <dl className="facts">
            <div><dt>Session</dt><dd><Name name={name} empty="unnamed" />{role && <> as <Name name={role} /></>}{host && ` from ${host}`}</dd></div>
            {state && <div><dt>State</dt><dd>{state}{xact_start && <>, which began <Time at={xact_start} /></>}</dd></div>}
            {isShown(query) && <div><dt>Last statement</dt><dd><Listing label="Its last statement">{query}</Listing></dd></div>}
            {isShown(waiting_query) && <div><dt>It holds up</dt><dd><Listing label="The waiting statement">{waiting_query}</Listing></dd></div>}
          </dl>
        )}
        <Text size="xs" className="prose">
          {pid === 0 ? 'Find it in pg_prepared_xacts, and commit it or roll it back.' : <>The lock ends with its transaction. <code>SELECT pg_terminate_backend({pid})</code> rolls that back.</>}
          {pid !== 0 && state === null && ' The state and the statements of another role\'s session need pg_read_all_stats.'}
        </Text>
      </Stack>
    </Alert>
  );
}

function Key({ queue, blocked: { consumer_group, reason, blocked_until } }: { queue: Queue; blocked: BlockedKey }): ReactElement {
  const limit = limitBehind(reason, queue, consumer_group);
  const text = reason === 'retry' && blocked_until === null ? IN_LINE
    : reason === 'pause' && groupIsPaused(queue, consumer_group) ? 'The consumer group is paused.' : REASONS[reason];
  return (
    <Alert color="yellow" title="It is due, but no worker can take it" role="note">
      {queue.groups.length > 1 && <>In the group <b><Name name={consumer_group} /></b>: </>}
      {limit === undefined ? text ?? `Its partition is blocked: ${reason}.` : `It waits because ${limit} is reached.`}
      {blocked_until !== null && <> That ends <Time at={blocked_until} /> at the latest.</>}
    </Alert>
  );
}

/** Shows nothing for a job that nothing blocks. */
export function BlockersOf({ queue, id }: { queue: Queue; id: string }): ReactElement {
  return (
    <Loaded read={useRead('blockers', { queue: queue.queue, id })} height={0}>{({ sessions, keys }) => (
      <>
        {sessions.map((blocker) => <Session key={`${blocker.lock} ${blocker.pid}`} blocker={blocker} />)}
        {keys.map((blocked) => <Key key={blocked.consumer_group} queue={queue} blocked={blocked} />)}
      </>
    )}</Loaded>
  );
}
