// The pages of a list. The address has the number or the place of each list's page, under the list's name.
import { Button, Group, Pagination } from '@mantine/core';
import { useEffect } from 'react';
import type { ReactNode } from 'react';
import { PAGE_ROWS } from '../common/answers';
import { useParams } from './routes';

const pageOf = (text = ''): number => (/^[1-9]\d{0,5}$/.test(text) ? Number(text) : 1);

/** The number of rows before the chosen page. */
export function useSkip(name: string, rows = PAGE_ROWS): string | undefined {
  const [params] = useParams();
  const page = pageOf(params[name]);
  return page > 1 ? String((page - 1) * rows) : undefined;
}

/** A list that has shrunk below the chosen page goes back to its first. So this must be there even if the list has no rows. */
export function Pages({ name, total = 0, rows = PAGE_ROWS }: { name: string; total?: number; rows?: number }): ReactNode {
  const [params, change] = useParams();
  const [page, pages] = [pageOf(params[name]), Math.ceil(total / rows)];
  useEffect(() => {
    if (page > Math.max(pages, 1)) change({ [name]: undefined }, true);
  });
  return pages > 1 && (
    <Pagination mt="sm" size="sm" total={pages} value={page} onChange={(next) => change({ [name]: next > 1 ? String(next) : undefined })}
      getControlProps={(control) => ({ 'aria-label': `${control} page` })} />
  );
}

/** For a list of unknown length that begins with its newest row. `next` is the place at which older rows follow, if there are any. */
export function OlderPages({ name, next }: { name: string; next?: string }): ReactNode {
  const [{ [name]: place }, change] = useParams();
  return (next ?? place) !== undefined && (
    <Group component="nav" aria-label="Pages" gap="xs" justify="flex-end" mt="sm">
      <Button variant="default" size="xs" disabled={place === undefined} onClick={() => change({ [name]: undefined })}>Newest</Button>
      <Button variant="default" size="xs" disabled={next === undefined} onClick={() => change({ [name]: next })}>Older</Button>
    </Group>
  );
}
