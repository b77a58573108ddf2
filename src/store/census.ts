/** What waits in a store at this moment, counted over all replicas when somebody asks, so that rounds count nothing. */
import type { Mailboxes } from './mailboxes.ts';

export interface Census {
  readonly queues: Record<'mailbox' | 'proposals' | 'reads' | 'held' | 'apply', number>;
  leaderless: number;
  asleep: number;
  /** A word for each merge whose source is frozen here. */
  readonly merges: string[];
}

export function censusOf(mailboxes: Mailboxes): Census {
  const queues = { mailbox: 0, proposals: 0, reads: 0, held: 0, apply: 0 };
  const census: Census = { queues, leaderless: 0, asleep: 0, merges: [] };
  mailboxes.informAll();
  for (const { fsm, mailbox } of mailboxes.replicas.values()) {
    const { replica } = fsm;
    queues.mailbox += mailbox.length;
    if (replica.isActive && replica.isInitialized) {
      queues.proposals += replica.proposals.count;
      queues.reads += replica.reads.pending.length;
      queues.held += replica.held.count;
      queues.apply += Math.max(0, replica.node.committed - replica.appliedIndex);
      census.asleep += Number(replica.hibernation.isHibernating);
      census.leaderless += Number(replica.lead === 0);
      if (replica.merge.pending !== undefined) {
        census.merges.push(`${replica.regionId}/${replica.merge.pending.commit}`);
      }
    }
  }
  return census;
}
