// Gathers one page of messages. A search may need many requests for it, and can be stopped between them.
import { useRef, useState } from 'react';
import { PAGE_ROWS } from '../common/answers';
import type { Copy, MessageRow } from '../common/answers';
import type { Filter } from '../common/requests';
import { useRepeated } from './api';
import type { Read } from './api';

/** `before` and `after` lead to the neighbouring pages, if there may be any. */
export interface Page { rows: MessageRow[]; before?: string; after?: string; stoppedAfter?: number; byGroup?: boolean }

interface Search { rows: MessageRow[]; searched: number }

/** A delayed message that the groups share has a row for each, but is one message to its actions. */
export const once = <Row extends Copy>(rows: Row[]): Row[] =>
  rows.filter((row, i) => row.shared === undefined || rows.findIndex((other) => other.shared === row.shared) === i);

/** The page follows the place `after`, or precedes the place `before`, which may be "end". */
export function usePage(
  filter: Filter, after?: string, before?: string, all?: string, byTime?: string,
): { read: Read<Page>; search?: Search; stop: () => void } {
  const name = JSON.stringify([filter, after, before, all, byTime]);
  const [search, setSearch] = useState<Search & { name: string }>();
  const stopped = useRef<{ name: string; after: number }>(undefined);
  const rearwards = before !== undefined;
  const start = before === 'end' ? undefined : before ?? after;

  // The newest dead letters are stored last, and shown first.
  const backwards = rearwards !== (filter.state === 'dead') ? '1' : undefined;
  const shown = (rows: MessageRow[]): MessageRow[] => once(rearwards ? rows.slice(0, PAGE_ROWS).reverse() : rows.slice(0, PAGE_ROWS));

  const read = useRepeated(['messages', name], async (get): Promise<Page> => {
    const rows: MessageRow[] = [];
    let [from, searched] = [start, 0];
    let unfinished: boolean;
    let byGroup: boolean | undefined;
    do {
      const slice = await get('messages', { ...filter, from, backwards, all, by_time: byTime });
      rows.push(...slice.rows);
      searched += slice.searched;
      byGroup = slice.by_group;
      from = slice.resume ?? undefined;
      unfinished = from !== undefined && rows.length <= PAGE_ROWS;
      if (unfinished) setSearch({ name, rows: shown(rows), searched });

      // A refresh searches no further than the user has let the first search go.
    } while (unfinished && !(stopped.current?.name === name && searched > stopped.current.after));

    const ahead = rows.length > PAGE_ROWS ? rows[PAGE_ROWS - 1]?.place : from;
    const behind = start && (rows[0]?.place ?? start);
    return { rows: shown(rows), before: rearwards ? ahead : behind, after: rearwards ? behind : ahead, stoppedAfter: unfinished ? searched : undefined, byGroup };
  });

  const current = search?.name === name ? search : undefined;
  return { read, search: current, stop: () => { stopped.current = { name, after: current?.searched ?? 0 }; } };
}
