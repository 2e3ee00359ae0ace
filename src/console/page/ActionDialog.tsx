// The steps of every action: count, confirm, follow the progress, and report.
import { Alert, Button, Group, Loader, Modal, Progress, Stack, Text } from '@mantine/core';
import { useDebouncedValue } from '@mantine/hooks';
import { useQuery } from '@tanstack/react-query';
import { createContext, use, useEffect, useRef, useState } from 'react';
import type { ReactElement, ReactNode } from 'react';
import type { Job, Preview, Problem, Unaffected, Warning } from '../common/answers';
import type { Action, Order } from '../common/requests';
import { Failure, get, post, useRefresh } from './api';
import { count, plural } from './format';
import { Listing, ProblemNote } from './parts';

const Dialogs = createContext<(dialog: ReactNode) => void>(() => undefined);

/** Returns a function that opens a dialog, or with null closes it. */
export const useDialog = (): (dialog: ReactNode) => void => use(Dialogs);

/** The dialog lives apart from its button, which a refresh may remove. */
export function DialogHost({ children }: { children: ReactNode }): ReactElement {
  const [dialog, setDialog] = useState<ReactNode>(null);
  const opener = useRef<Element>(null);
  const [open] = useState(() => (next: ReactNode) => {
    if (next) opener.current = document.activeElement;
    setDialog(next);
  });
  useEffect(() => {
    if (!dialog && opener.current instanceof HTMLElement) (opener.current.isConnected ? opener.current : document.querySelector('main'))?.focus({ preventScroll: true });
  }, [dialog]);
  return <Dialogs value={open}>{children}{dialog}</Dialogs>;
}

const RECOUNT_MS = 3000;

const isBusy = (job?: Job): boolean => job?.state === 'running' || job?.state === 'committing';
const problemOf = (error: unknown): Problem => (error instanceof Failure ? error.problem : { kind: 'console', title: String(error) });

/** Reports the job until it has ended. */
async function follow(order: Order, report: (job: Job) => void): Promise<Job> {
  let job: Job = { id: '', state: 'running', touched: 0, sql: '' };
  for (let misses = 0; isBusy(job);) {
    report(job);
    try {
      job = await (job.id ? get<Job>('job', { id: job.id }) : post<Job>('start', order));
    } catch (error) {
      const problem = problemOf(error);
      if (problem.kind === 'console' && ++misses <= 30) {
        // The start may have arrived although its answer has not.
        job = { ...job, id: order.id };
        await new Promise((resolve) => setTimeout(resolve, 1000));
      } else {
        // Only a refusal of the start proves that nothing has happened.
        job = { ...job, problem, state: job.id ? 'unknown' : 'failed' };
      }
    }
  }
  report(job);
  return job;
}

function Outcome({ job, done, unchanged, cancelling }: Pick<Props, 'done' | 'unchanged'> & { job: Job; cancelling: boolean }): ReactElement {
  const reason = job.state === 'done' && unchanged?.(job);
  if (reason) return <Alert color="yellow" role="status">Nothing was changed, because {reason}.</Alert>;
  if (job.state === 'done') return <Alert color="teal" role="status">{cancelling && 'It was too late to stop. '}{done(job)}</Alert>;
  if (job.state === 'cancelled') return <Alert color="gray" role="status">Stopped. Nothing was changed.</Alert>;
  return (
    <ProblemNote problem={job.problem ?? { kind: 'failed', title: 'The action has failed' }}>
      <Text size="sm" fw={600}>{job.state === 'unknown' ? 'It is unknown whether the change was made. Look before you repeat it.' : 'Nothing was changed.'}</Text>
    </ProblemNote>
  );
}

function Warnings({ warnings }: { warnings: Warning[] }): ReactNode {
  return warnings.map(({ code, text, messages }) => (
    <Alert key={code} color="yellow" role="note" p="sm" className="warning">
      {messages !== undefined && <b>{plural(messages, 'message')}: </b>}<span className="prose">{text}</span>
    </Alert>
  ));
}

interface Props {
  title: string;
  /** Null while the form is incomplete. */
  action: Action | null;
  /** The label of the button, given the number of messages. */
  verb: (count: number) => string;
  /** What will happen to them. */
  effect?: (count: number, preview: Preview) => ReactNode;
  /** What it will have no effect on. */
  exceptions?: (unaffected: Unaffected) => ReactNode;
  done: (job: Job) => ReactNode;
  /** The reason, if the action has run without changing anything. */
  unchanged?: (job: Job) => string | false | undefined;
  danger?: boolean;
  /** Without a message, the action is pointless. */
  needsMessages?: boolean;
  /** The user has yet to agree to a warning. */
  withheld?: boolean;
  onDone?: (job: Job) => void;
  children?: ReactNode;
}

export function ActionDialog(props: Props): ReactElement {
  const { title, action, verb, effect, exceptions, done, unchanged, danger, needsMessages, withheld, onDone, children } = props;
  const open = useDialog();
  const refresh = useRefresh();
  const [last, setLast] = useState<{ job: Job; wanted: string; warnings: Warning[] }>();
  const [cancelling, setCancelling] = useState(false);
  const wanted = JSON.stringify(action);

  // An action that has changed nothing leaves its form open, so that what was typed is not lost.
  const isRepeatable = (each: Job): boolean => Boolean(children) && Boolean(unchanged?.(each));
  const busy = isBusy(last?.job);
  const over = last?.job.state === 'unknown' || (last?.job.state === 'done' && !isRepeatable(last.job));

  // Once the fields are edited, the last attempt says nothing about them.
  const attempt = busy || over || last?.wanted === wanted ? last : undefined;
  const job = attempt?.job;
  const [settled] = useDebouncedValue(wanted, 200);
  const preview = useQuery<Preview, Failure>({
    queryKey: ['preview', settled],
    queryFn: ({ signal }) => post('preview', JSON.parse(settled), signal),
    enabled: settled !== 'null',
    placeholderData: (previous) => previous,
    gcTime: 0,
    refetchOnWindowFocus: false,
    refetchOnReconnect: false,
    refetchInterval: ({ state }) => (state.error?.general && !over ? RECOUNT_MS : false),
  });

  const counted = action && !withheld && settled === wanted && !preview.isFetching && !preview.isError ? preview.data : undefined;
  const n = preview.data?.count;
  const nothing = needsMessages && n === 0;
  const unaffected = preview.data?.unaffected;
  const emptiness = unaffected?.waiting || unaffected?.early ? 'There is nothing to do.' : 'No message matches, so there is nothing to do.';
  const foreseen = preview.data?.warnings ?? [];
  const learnt = attempt?.warnings.filter(({ code }) => !foreseen.some((each) => each.code === code)) ?? [];
  const warnings = over ? job?.warnings ?? [] : [...foreseen, ...learnt];
  const obstacle = !busy && !over && preview.error && problemOf(preview.error);
  const close = (): void => { if (!busy) open(null); };

  // The dialog belongs to its page. Only a running action keeps it open, because nothing else would report its end.
  useEffect(() => {
    addEventListener('popstate', close);
    return () => removeEventListener('popstate', close);
  });

  async function run(order: Order): Promise<void> {
    setCancelling(false);
    const ended = await follow(order, (next) => setLast({ job: next, wanted, warnings: [...learnt, ...next.warnings ?? []] }));
    if (ended.state === 'done') onDone?.(ended);
    if (ended.state === 'done' ? isRepeatable(ended) : ended.state !== 'unknown') void preview.refetch();
    void refresh();
  }

  // The user may cancel before the console knows the job.
  const cancelled = cancelling && job?.id;
  useEffect(() => {
    if (cancelled) post('cancel', { id: cancelled }).catch(() => setCancelling(false));
  }, [cancelled]);

  return (
    <Modal opened onClose={close} title={title} size={720} withCloseButton={false} closeOnClickOutside={false} returnFocus={false} transitionProps={{ duration: 0 }}>
      <form onSubmit={(event) => {
        event.preventDefault();
        if (!action || !counted || busy || over || nothing) return;
        void run({ id: counted.id, action, count: counted.count, counted_at: counted.counted_at, previewed: true, accepted: warnings.map(({ code }) => code) });
      }}>
        <Stack gap="sm">
          {!over && children && <Stack component="fieldset" gap="sm" className="bare" inert={busy}>{children}</Stack>}
          {!over && preview.data && <Text size="sm" component="div">{nothing ? emptiness : effect?.(preview.data.count, preview.data)}</Text>}
          {!over && unaffected && <div inert={busy}>{exceptions?.(unaffected)}</div>}
          {!over && n === undefined && preview.isFetching && <Group gap="xs"><Loader size="xs" /><Text size="sm">Counting the messages…</Text></Group>}
          <Warnings warnings={warnings} />
          {obstacle && obstacle.title !== job?.problem?.title && <ProblemNote problem={obstacle} />}
          {job && !busy && <Outcome job={job} done={done} unchanged={unchanged} cancelling={cancelling} />}
          {job && busy && (
            <div role="status">
              <Progress value={n ? 100 * job.touched / n : 0} aria-label="Progress" />
              <Text size="sm" mt={4}>{job.state === 'committing' ? 'Committing…' : n ? `${count(Math.min(job.touched, n))} of ${count(n)}` : 'Running…'}</Text>
            </div>
          )}
          {job?.sql ? <Listing label="SQL">{job.sql}</Listing> : action && preview.data && <Listing label="SQL">{preview.data.sql}</Listing>}
          {/* Some actions cancel a job or a flow, so the buttons that give up an action avoid that word. */}
          <Group justify="flex-end" gap="xs" className="decides">
            {busy && <Button key="cancel" autoFocus variant="default" onClick={() => setCancelling(true)} loading={cancelling}>Stop</Button>}
            {(obstacle || (nothing && !busy && !over)) && (
              <Button variant="subtle" mr="auto" onClick={() => void preview.refetch()}>{obstacle ? 'Try again' : 'Count again'}</Button>
            )}
            {!busy && <Button key={last?.job.state} autoFocus={last !== undefined} variant="default" onClick={close}>{job ? 'Close' : 'Go back'}</Button>}
            {!busy && !over && <Button type="submit" color={danger ? 'red.8' : undefined} disabled={!counted || nothing}>{n === undefined ? title : verb(n)}</Button>}
          </Group>
        </Stack>
      </form>
    </Modal>
  );
}
