/** The errors with which a PD member rejects or fails a request. */
import { AppError } from '../../base/app-error.ts';
import type { Member } from './membership.ts';

/** How another member is named in errors and logs. */
export const describeMember = (member: Member): string => `${member.name} at ${member.address}`;

/** This member is not the leader, or cannot be sure that it is. Nothing was applied. The error names the leader if it is known. */
export class NotLeaderError extends AppError {
  readonly leader: Member | undefined;

  constructor(leader: Member | undefined, why = 'this member is not the leader') {
    super(
      'NotLeader',
      leader === undefined
        ? `not leader: ${why}; no leader is currently known`
        : `not leader: ${why}; the leader is ${describeMember(leader)}`,
      {
        retry: 'route',
        outcome: 'not-applied',
        details: leader === undefined ? {} : { leader: leader.address, member: leader.name },
        hint: leader === undefined ? 'retry, or use another member' : `ask the leader at ${leader.address}`,
      },
    );
    this.leader = leader;
  }
}

/** The member lost leadership or stopped while a change was in flight. A later leader may or may not apply the change. */
export class LeadershipLostError extends AppError {
  constructor() {
    super('LeadershipLost', 'leadership was lost before the change was confirmed; the change may have been applied', {
      retry: 'route',
      outcome: 'unknown',
      hint: 'check the state of the cluster before you send the change again',
    });
  }
}

/** Too many changes wait for the disk or for other members. */
export class GroupBusyError extends AppError {
  constructor() {
    super('GroupBusy', 'too many changes are waiting to be written', { retry: 'backoff', hint: 'try again later' });
  }
}
