// Requests to the console's server, and reads that repeat themselves.
import { useQuery, useQueryClient } from '@tanstack/react-query';
import type { QueryClient, UseQueryResult } from '@tanstack/react-query';
import { useCallback, useSyncExternalStore } from 'react';
import type { Problem, Reads } from '../common/answers';
import { BASE, searchOf } from './routes';
import type { Params } from './routes';

export type Read<Data> = UseQueryResult<Data, Failure>;

const TOKEN_KEY = `qlog-console token ${BASE}`;
const REFRESH_MS = 3000;
const AFTER_TIMEOUT_MS = 120_000;

/** A read pauses for this many times its cost. A view has up to five, so it takes under 2% of a core. */
const REST = 300;

export class Failure extends Error {
  constructor(readonly problem: Problem) {
    super(problem.title);
  }

  /** Whether it concerns every view. Such a problem is shown once, at the top. */
  get general(): boolean {
    return ['console', 'token', 'connection', 'extension', 'version', 'service'].includes(this.problem.kind);
  }
}

/** Other tabs share the token. The browser keeps it apart for each port, which it would not do with a cookie. */
export const keepToken = (token: string): void => localStorage.setItem(TOKEN_KEY, token.replace(/.*#token=/, '').replace(/[^\w-]/g, ''));

export function takeTokenFromAddress(): void {
  if (!location.hash.startsWith('#token=')) return;
  keepToken(location.hash);
  history.replaceState(null, '', location.pathname + location.search);
}

async function request(route: string, init: RequestInit): Promise<Response> {
  const headers = { 'X-Qlog-Token': localStorage.getItem(TOKEN_KEY) ?? '', 'Content-Type': 'application/json' };
  const response = await fetch(`${BASE}/api/${route}`, { ...init, headers }).catch(() => undefined);
  if (response?.ok) return response;

  // A proxy answers with a page of its own.
  const problem = await response?.json().catch(() => undefined) as Problem | undefined;
  throw new Failure(problem?.title ? problem : {
    kind: 'console', title: 'The console does not answer', hint: 'Check that qlog-console is running. This page keeps trying.',
  });
}

async function jsonOf<Answer>(response: Response): Promise<Answer> {
  return await response.json().catch(() => { throw new Failure({ kind: 'console', title: 'The answer of the console is incomplete' }); }) as Answer;
}

export async function post<Answer>(route: string, body: unknown, signal?: AbortSignal): Promise<Answer> {
  return jsonOf(await request(route, { method: 'POST', body: JSON.stringify(body), signal }));
}

export async function get<Answer>(route: string, params: Params, signal?: AbortSignal, spend?: (ms: number) => void): Promise<Answer> {
  const response = await request(route + searchOf(params), { signal });
  spend?.(Number(response.headers.get('Server-Timing')?.match(/db;dur=([\d.]+)/)?.[1] ?? 0));
  return jsonOf(response);
}

export async function download(params: Params, name: string): Promise<void> {
  const href = URL.createObjectURL(await (await request(`download${searchOf(params)}`, {})).blob());
  Object.assign(document.createElement('a'), { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), 60_000);
}

/** The milliseconds of the last two runs of each read. */
const costs = new Map<string, [number, number]>();

export type Get = <Name extends keyof Reads>(name: Name, params: Params) => Promise<Reads[Name]>;

/** Runs `load` now, and again as often as its cost allows. */
export function useRepeated<Data>(key: unknown[], load: (get: Get) => Promise<Data>, leastMs = REFRESH_MS): Read<Data> {
  const name = JSON.stringify(key);
  return useQuery<Data, Failure>({
    queryKey: ['read', ...key],
    meta: { leastMs },
    queryFn: async ({ signal }) => {
      let cost = 0;
      const data = await load((route, params) => get(route, params, signal, (ms) => { cost += ms; }));
      costs.set(name, [costs.get(name)?.[1] ?? 100, cost]);
      return data;
    },
    refetchInterval: ({ state }) => {
      if (state.error) return state.error.problem.kind === 'timeout' ? AFTER_TIMEOUT_MS : REFRESH_MS;

      // The lower cost counts, so that one slow moment does not halt the page.
      return Math.max(leastMs, REST * Math.min(...costs.get(name) ?? [0]));
    },
  });
}

export function useRead<Name extends keyof Reads>(name: Name, params: Params = {}, leastMs?: number): Read<Reads[Name]> {
  return useRepeated([name, params], (get) => get(name, params), leastMs);
}

/** A standby has the primary's messages and leases, but not its sessions and past figures. */
export const useIsStandby = (): boolean => useRead('status', {}, 10_000).data?.read_only === 'standby';

/**
 * For a read that goes through many messages. It runs again only if the user refreshes or acts, or if it has not reached
 * the database. The header shows its age.
 */
export const ON_REQUEST = {
  meta: { leastMs: REFRESH_MS },
  staleTime: Infinity,
  refetchOnWindowFocus: false,
  refetchOnReconnect: false,
  refetchInterval: ({ state }: { state: { error: Failure | null } }): number | false => (state.error?.general ? REFRESH_MS : false),
};

export function useReadOnRequest<Name extends keyof Reads>(name: Name, params: Params): Read<Reads[Name]> {
  return useQuery<Reads[Name], Failure>({
    ...ON_REQUEST,
    queryKey: ['read', name, params],
    queryFn: ({ signal }) => get(name, { ...params, all: '1' }, signal),
  });
}

/** Returns a function that repeats all reads of the page now. */
export function useRefresh(): () => Promise<void> {
  const client = useQueryClient();
  return () => client.invalidateQueries({ queryKey: ['read'] });
}

/** When the oldest figure on the page was read, if it is overdue. A costly read is repeated rarely, and a slow one takes its time. */
export function overdueSince(client: QueryClient): number | undefined {
  const times = client.getQueryCache().findAll({ queryKey: ['read'], type: 'active' })
    .filter(({ state, meta }) => state.data !== undefined && Date.now() - state.dataUpdatedAt > Number(meta?.leastMs) + REFRESH_MS)
    .map(({ state }) => state.dataUpdatedAt);
  return times.length > 0 ? Math.min(...times) : undefined;
}

/** While a read that has never succeeded is repeated, TanStack Query has no error for it. This keeps the last one until the answer. */
const lastFailures = new WeakMap<object, Failure | null>();

export function useGeneralFailure(): Failure | undefined {
  const cache = useQueryClient().getQueryCache();
  return useSyncExternalStore(useCallback((changed) => cache.subscribe(() => queueMicrotask(changed)), [cache]), () =>
    cache.findAll({ queryKey: ['read'], type: 'active' }).map((query) => {
      if (query.state.status !== 'pending') lastFailures.set(query, query.state.error as Failure | null);
      return lastFailures.get(query) ?? undefined;
    }).find((failure) => failure?.general));
}
