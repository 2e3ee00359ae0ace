// Who holds a lease, and who runs a job.
import { Text } from '@mantine/core';
import type { ReactElement } from 'react';
import type { CandidateLease, Lease } from '../common/answers';
import { useRead } from './api';
import { count, local } from './format';
import { Loaded, Name, Time } from './parts';

export function Holder({ lease: { holder_application, role, holder_addr, holder_pid } }: { lease: Lease }): ReactElement {
  const facts = [role, holder_addr, holder_pid && `pid ${holder_pid}`].filter(Boolean).join(' · ');
  return <><Name name={holder_application ?? ''} empty={facts ? 'unnamed' : 'unknown'} /> <Text span size="xs" c="dimmed" className="name">{facts}</Text></>;
}

function Since({ lease }: { lease: CandidateLease }): ReactElement {
  return (
    <>
      <Holder lease={lease} /> <span className="unbroken">since {local(lease.leased_at)} (<Time at={lease.leased_at} />)</span>
      {lease.session_has_ended && <span className="alarming"> That session has ended.</span>}
    </>
  );
}

/** The holder of a leased message in one group. Shows nothing once the lease has ended. */
export function HolderOf({ queue, id, group }: { queue: string; id: string; group: string | null }): ReactElement {
  return (
    <Loaded read={useRead('holders', { queue, id })} height={0}>{(all) => {
      const leases = all.filter((lease) => lease.consumer_group === group);
      const [first] = leases;
      if (!first) return null;
      if (first.total === 1) return <Text size="sm">Run by <Since lease={first} /></Text>;
      return (
        <div>
          <Text size="sm">Run by one of {count(first.total)} holders, which the server does not tell apart:</Text>
          {leases.map((lease, i) => <Text key={i} size="sm" pl="md"><Since lease={lease} /></Text>)}
          {leases.length < first.total && <Text size="sm" pl="md" c="dimmed">and {count(first.total - leases.length)} that began later</Text>}
        </div>
      );
    }}</Loaded>
  );
}
