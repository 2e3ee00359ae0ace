// Which option lies behind the reasons "concurrency" and "rate" of qlog_blocked_partitions.
import type { Queue } from '../common/answers';

/** Returns the name of the option, or of both that may be meant. Any other reason has none. */
export function limitBehind(reason: string, queue: Queue, groupName: string): string | undefined {
  const group = queue.groups.find(({ consumer_group }) => consumer_group === groupName);
  const { options } = group ?? queue;
  const whose = (name: string): string => (group && name in group.own_options ? `the group's own ${name}` : name);
  const limit = (name: string): number => Number(options[name] ?? 0);
  if (reason === 'concurrency') {
    if (limit('concurrency_limit') === 0) return 'partition_concurrency';
    const isFull = group !== undefined && group.leased >= limit('concurrency_limit');
    return isFull || limit('partition_concurrency') === 0 ? whose('concurrency_limit') : 'partition_concurrency';
  }
  if (reason !== 'rate') return undefined;
  if (limit('partition_rate_limit') === 0) return whose('rate_limit');
  return limit('rate_limit') === 0 ? 'partition_rate_limit' : `${whose('rate_limit')} or partition_rate_limit`;
}
