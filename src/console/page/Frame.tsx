// What surrounds every view: the header, and the notice of a general problem.
import { Alert, Badge, Button, Group, PasswordInput, Stack, Text, UnstyledButton } from '@mantine/core';
import { useForceUpdate, useHotkeys, useInterval, useTimeout, useWindowEvent } from '@mantine/hooks';
import { useIsFetching, useQueryClient } from '@tanstack/react-query';
import { useEffect, useRef, useState } from 'react';
import type { ReactElement, ReactNode } from 'react';
import { Link, useLocation } from 'wouter';
import type { Status } from '../common/answers';
import { keepToken, overdueSince, takeTokenFromAddress, useGeneralFailure, useRead, useRefresh } from './api';
import { duration, local } from './format';
import { Name, ProblemNote, Tick, Time } from './parts';
import { to } from './routes';

const READ_ONLY = { switch: 'read-only', standby: 'standby', transactions: 'read-only' };
const TABS: Record<string, ReactNode> = {
  [to('failures')]: 'Failures',
  [to('workers')]: 'Workers',
  [to('handlers')]: <>Handlers<span className="roomy"> and schedules</span></>,
  [to('long-jobs')]: 'Long jobs',
  [to('flows')]: 'Flows',
  [to('find')]: 'Find',
  [to('server')]: 'Server',
};

const BEHIND = {
  disconnected: 'No WAL streams to this standby',
  paused: 'The replay of WAL is paused on this standby',
  delayed: 'This standby replays WAL with a delay',
};

function Behind({ of: { cause, as_of } }: { of: NonNullable<Status['behind']> }): ReactElement {
  return (
    <Alert color="yellow" role="note" title={BEHIND[cause]}>
      {as_of === null ? 'It is not known how old its figures are.'
        : <>Its figures may be as old as the last transaction that it has replayed, which committed <b><Time at={as_of} /></b>, at {local(as_of)}.</>}
    </Alert>
  );
}

/** It is drawn again each second, and whenever a read begins or ends. */
function Freshness({ offline, behind, refreshed }: { offline: boolean; behind: boolean; refreshed: boolean }): ReactElement {
  const since = overdueSince(useQueryClient());
  useIsFetching();
  useInterval(useForceUpdate(), 1000, { autoInvoke: true });
  if (offline) return <><i className="off" /><span className="wide">Offline</span></>;
  if (behind) return <><i className="old" /><span>Behind</span></>;
  if (refreshed && since === undefined) return <><i /><span>Refreshed</span></>;
  return since === undefined ? <><i /><span className="wide">Live</span></> : <><i className="old" /><span>{duration((Date.now() - since) / 1000)} old</span></>;
}

/** The form goes away once a token works. */
function TokenForm(): ReactElement {
  const refresh = useRefresh();
  const [token, setToken] = useState('');
  const [refused, setRefused] = useState<string>();
  return (
    <form onSubmit={(event) => {
      event.preventDefault();
      keepToken(token);
      void refresh().then(() => setRefused(token));
    }}>
      <Group gap="xs" align="flex-end">
        <PasswordInput label="Token" w={220} value={token} onChange={(event) => setToken(event.target.value)} />
        <Button type="submit">Enter</Button>
      </Group>
      {refused === token && <Text size="sm" mt={4} className="alarming">The console has refused what you entered.</Text>}
    </form>
  );
}

export function Frame({ children }: { children: ReactNode }): ReactElement {
  const { data: status } = useRead('status', {}, 10_000);
  const failure = useGeneralFailure();
  const [path] = useLocation();
  const tab = path === to('search') ? to('find') : path;
  const main = useRef<HTMLDivElement>(null);
  const refresh = useRefresh();
  const [refreshed, setRefreshed] = useState(false);
  const forget = useTimeout(() => setRefreshed(false), 1500);

  async function refreshNow(): Promise<void> {
    await refresh();
    setRefreshed(true);
    forget.start();
  }

  const [tick, setTick] = useState(0);
  useInterval(() => setTick((last) => last + 1), 3000, { autoInvoke: true });
  useHotkeys([['/', () => document.querySelector<HTMLElement>('[data-search]')?.focus(), { usePhysicalKeys: false }]]);

  // A new token that is pasted into the address bar does not reload the page.
  useWindowEvent('hashchange', () => {
    takeTokenFromAddress();
    void refresh();
  });

  // The link that led here may be gone, and the keyboard would then begin at the top.
  useEffect(() => {
    scrollTo(0, 0);
    if (document.activeElement === document.body) main.current?.focus({ preventScroll: true });
  }, [path]);

  return (
    <>
      <header>
        <Link href={to('')} className="brand">qlog</Link>
        <nav className="tabs" aria-label="Console">
          <Link href={to('')} aria-current={tab in TABS ? undefined : 'page'}>Queues</Link>
          {Object.entries(TABS).map(([href, title]) => <Link key={href} href={href} aria-current={tab === href ? 'page' : undefined}>{title}</Link>)}
        </nav>
        {status && <Text size="sm" c="dimmed" className="clipped"><span className="wide"><Name name={status.role} /> in </span><b><Name name={status.database} /></b></Text>}
        {status?.read_only && <Badge color="gray">{READ_ONLY[status.read_only]}</Badge>}
        <UnstyledButton className="refresh" onClick={() => void refreshNow()} aria-label="Refresh now" title="Figures refresh by themselves. Click to refresh now.">
          <Freshness offline={failure !== undefined} behind={status?.behind !== undefined} refreshed={refreshed} />
        </UnstyledButton>
      </header>
      <Stack component="main" ref={main} tabIndex={-1}>
        {failure && <ProblemNote problem={failure.problem}>{failure.problem.kind === 'token' && <TokenForm />}</ProblemNote>}
        {status?.behind && <Tick value={tick}><Behind of={status.behind} /></Tick>}
        {status?.citus && <Text size="sm" c="dimmed">This console shows one node of a Citus cluster. Other nodes may have queues of their own.</Text>}
        <div className={failure && 'stale'}><Tick value={tick}>{children}</Tick></div>
      </Stack>
    </>
  );
}
