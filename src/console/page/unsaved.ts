// The changes that a user has typed into the options of a queue. They outlast a visit to another view, and a reload.
import { useSessionStorage } from '@mantine/hooks';
import type { Queue } from '../common/answers';
import { readable } from './format';
import { BASE } from './routes';

export type Edits = Record<string, string>;

/** A null value resets its option. */
export interface OptionChange { name: string; value: string | null }

/** The edits that differ from these options. */
export function changesOf(edits: Edits, options: Queue['options']): OptionChange[] {
  return Object.entries(edits).filter(([name, value]) => value.trim() !== readable(name, options[name])).map(([name, value]) => ({ name, value: value.trim() || null }));
}

export function useUnsaved({ queue, options }: Queue): { edits: Edits; setEdits: (edits: Edits) => void; changes: OptionChange[] } {
  const [edits, setEdits] = useSessionStorage<Edits>({ key: `qlog-console options ${BASE} ${queue}`, defaultValue: {}, getInitialValueInEffect: false });
  return { edits, setEdits, changes: changesOf(edits, options) };
}
