// Which option lies behind the reasons "concurrency" and "rate" of qlog_blocked_partitions.
import type { Queue } from '../common/answers';

/** Returns the name of the option, or of both that may be meant. Any other reason has none. */
export function limitBehind(reason: string, { options, groups }: Queue, group: string): string | undefined {
  const limit = (name: string): number => Number(options[name] ?? 0);
  if (reason === 'concurrency') {
    if (limit('concurrency_limit') === 0) return 'partition_concurrency';
    const isFull = groups.some(({ consumer_group, leased }) => consumer_group === group && leased >= limit('concurrency_limit'));
    return isFull || limit('partition_concurrency') === 0 ? 'concurrency_limit' : 'partition_concurrency';
  }
  if (reason !== 'rate') return undefined;
  if (limit('partition_rate_limit') === 0) return 'rate_limit';
  return limit('rate_limit') === 0 ? 'partition_rate_limit' : 'rate_limit or partition_rate_limit';
}
