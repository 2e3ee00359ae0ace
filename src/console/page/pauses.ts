// Whose pops are paused: those of a whole queue, or those of some of its consumer groups.
import type { Queue } from '../common/answers';

export const popsArePaused = ({ paused }: Queue): boolean => paused === 'pop' || paused === 'both';

/** Whether the group has a pause of its own. */
export const groupIsPaused = ({ groups }: Queue, name: string): boolean => groups.some((group) => group.consumer_group === name && group.paused);

/** Follows the report of an action that should get a job going, if it cannot. `among` names the groups of the action, unless it is for all. */
export function pauseNote(queue: Queue, among?: (string | null)[]): string {
  const names = queue.groups.filter(({ consumer_group, paused }) => paused && (among?.includes(consumer_group) ?? true))
    .map(({ consumer_group }) => `"${consumer_group || 'default'}"`);
  const ofQueue = popsArePaused(queue) ? ' Pops are paused, so nothing runs until you resume them.' : '';
  if (names.length === 0) return ofQueue;
  return names.length === 1 ? `${ofQueue} The group ${names.join()} is paused, so nothing runs in it until you resume it.`
    : `${ofQueue} The groups ${names.join(', ')} are paused, so nothing runs in them until you resume them.`;
}
