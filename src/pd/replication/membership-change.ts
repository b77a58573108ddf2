/**
 * Decides whether a change of the PD members is possible now, as pure functions of the leader's view. Only one change runs at a
 * time, a new member is a learner until it has caught up, and no change may leave less than a majority of the voters reachable.
 */
import type { ProgressView } from '../../raft/ready.ts';
import { ConfChangeTransition, ConfChangeType, type ConfChangeV2 } from '../../raft/types.ts';
import { EMPTY_BYTES } from '../../base/bytes.ts';
import { LEADER_PRIORITY_MAX } from '../../meta/leader-priority.ts';
import { type Author, auditOf } from '../cluster/events.ts';
import { type Refusal, type Result, ok, refuse, refused, versionConflict } from '../schedule/verdict.ts';
import type { AuditInput } from '../state/audit-log.ts';
import {
  MEMBERS_MAX,
  MEMBER_NAME_PATTERN,
  type Member,
  type Membership,
  encodeMember,
  encodeRemoval,
  findMember,
  isVoter,
  memberNamed,
  priorityOf,
} from './membership.ts';

/** The leader's view of its Raft group. */
export interface GroupView {
  /** The leader's own id. */
  readonly self: number;
  readonly membership: Membership;
  readonly progress: readonly ProgressView[];
  readonly commitIndex: number;
  /** Whether a membership change is in progress. */
  readonly isChanging: boolean;
  /** Whether a member was heard from within the last election timeout. */
  readonly isAnswering: (id: number) => boolean;
}

/** The maximum lag, in entries, of a learner that is promoted or of a member that takes over leadership. */
export const LAG_MAX = 128;

export const describeChange = (change: ConfChangeV2): string =>
  change.changes.map(({ type, nodeId }) => `${CHANGE_WORDS[type]} ${nodeId}`).join(', ');

const CHANGE_WORDS: Readonly<Record<ConfChangeType, string>> = {
  [ConfChangeType.AddNode]: 'promote',
  [ConfChangeType.RemoveNode]: 'remove',
  [ConfChangeType.UpdateNode]: 'update',
  [ConfChangeType.AddLearnerNode]: 'add',
};

const single = (type: ConfChangeType, nodeId: number, context: Uint8Array = EMPTY_BYTES): ConfChangeV2 => ({
  transition: ConfChangeTransition.Auto,
  changes: [{ type, nodeId }],
  context,
});

const isCaughtUp = (view: GroupView, id: number): boolean =>
  view.isAnswering(id) &&
  view.progress.some(({ id: each, match }) => each === id && match > 0 && match + LAG_MAX >= view.commitIndex);

const changing = (): Refusal =>
  refuse('MembershipChanging', 'another membership change is in progress', 'try again in a moment');

/** A membership change and its audit log entry. */
interface AuditedChange {
  readonly change: ConfChangeV2;
  readonly audit: AuditInput;
}

export type JoinPlan =
  | ({ readonly type: 'add'; readonly member: Member } & AuditedChange)
  /** A learner with this name never started. It is removed first, because its id must not be reused. */
  | ({ readonly type: 'replace' } & AuditedChange);

/** The author of a membership change, and the version of the membership on which it is based. */
export interface MemberChangeOptions {
  readonly author?: Author;
  /** If set, the change is refused unless the membership has this version. */
  readonly expectVersion?: number | undefined;
}

const removal = (id: number, audit: AuditInput): AuditedChange => ({
  change: single(ConfChangeType.RemoveNode, id, encodeRemoval(audit)),
  audit,
});

const removedAudit = ({ name }: Member, author: Author | undefined, wallMs: number): AuditInput =>
  auditOf({ type: 'member-removed', message: `the PD member ${name} was removed`, ...author }, wallMs);

/** Returns the refusal for a change that is based on another version of the membership. */
const membershipConflict = ({ membership }: GroupView, expected: number | undefined): Refusal | undefined =>
  expected === undefined || expected === membership.version
    ? undefined
    : versionConflict('the membership of PD', membership.version, expected);

/** Admits a member with an empty directory. */
export function planJoin(
  view: GroupView,
  joining: { readonly name: string; readonly address: string },
  wallMs = 0,
): Result<JoinPlan> {
  const { membership } = view;
  const { name, address } = joining;
  if (!MEMBER_NAME_PATTERN.test(name)) {
    return refused(
      refuse(
        'InvalidArgument',
        `"${name}" is not a valid member name`,
        'use letters, digits, "-", "_" and ".", at most 63',
      ),
    );
  }
  if (address === '') {
    return refused(
      refuse('InvalidArgument', 'a member needs an address', 'give the address that other processes connect to'),
    );
  }
  const named = memberNamed(membership, name);
  if (named !== undefined && isVoter(membership, named.id)) {
    return refused(
      refuse(
        'MemberExists',
        `member ${name} already belongs to the cluster, but the process that is joining as ${name} has an empty directory`,
        `if its data is lost, remove it first: braid ctl pd member remove ${name}`,
        { member: name, member_id: named.id },
      ),
    );
  }
  const neighbour = membership.members.find((member) => member.address === address && member.name !== name);
  if (neighbour !== undefined) {
    return refused(
      refuse(
        'MemberExists',
        `member ${neighbour.name} has the address ${address}`,
        'give every member a unique address',
        {
          member: neighbour.name,
          member_id: neighbour.id,
        },
      ),
    );
  }
  if (view.isChanging) {
    return refused(changing());
  }
  if (named !== undefined) {
    const audit = removedAudit(named, { actor: '', reason: 'it never started and is joining again' }, wallMs);
    return ok({ type: 'replace', ...removal(named.id, audit) });
  }
  if (membership.members.length >= MEMBERS_MAX) {
    return refused(refuse('TooManyMembers', `the cluster already has ${MEMBERS_MAX} PD members`, 'remove one first'));
  }
  const member: Member = { id: membership.lastId + 1, name, address };
  const message = `the PD member ${name} joined at ${address}`;
  const audit = auditOf({ type: 'member-added', message }, wallMs);
  return ok({
    type: 'add',
    member,
    audit,
    change: single(ConfChangeType.AddLearnerNode, member.id, encodeMember(member, audit)),
  });
}

/** Plans the promotion of a learner that has caught up. Returns undefined if there is nothing to do now. */
export function planPromotion(view: GroupView): ConfChangeV2 | undefined {
  if (view.isChanging) {
    return undefined;
  }
  const ready = view.membership.confState.learners.find((id) => isCaughtUp(view, id));
  return ready === undefined ? undefined : single(ConfChangeType.AddNode, ready);
}

/** @param which name or id */
export function findWhich(membership: Membership, which: string): Result<Member> {
  const member =
    memberNamed(membership, which) ?? (/^\d+$/u.test(which) ? findMember(membership, Number(which)) : undefined);
  return member === undefined
    ? refused(
        refuse('MemberNotFound', `there is no PD member ${which}`, 'list them: braid ctl pd member list', {
          member: which,
        }),
      )
    : ok(member);
}

export function planRemoval(
  view: GroupView,
  which: string,
  options: MemberChangeOptions = {},
  wallMs = 0,
): Result<{ readonly member: Member } & AuditedChange> {
  const { membership } = view;
  const conflict = membershipConflict(view, options.expectVersion);
  if (conflict !== undefined) {
    return refused(conflict);
  }
  const found = findWhich(membership, which);
  if (found.type === 'refused') {
    return found;
  }
  const { id, name } = found.value;
  if (id === view.self) {
    return refused(
      membership.members.length === 1
        ? refuse('WouldLoseQuorum', `${name} is the only PD member`, 'add another member first', { member: name })
        : refuse(
            'MemberIsLeader',
            `${name} is the leader`,
            'transfer leadership first: braid ctl pd member transfer-leader',
            {
              member: name,
            },
          ),
    );
  }
  if (view.isChanging) {
    return refused(changing());
  }
  if (isVoter(membership, id)) {
    const left = membership.confState.voters.filter((voter) => voter !== id);
    const answering = left.filter((voter) => view.isAnswering(voter));
    const needed = Math.floor(left.length / 2) + 1;
    if (answering.length < needed) {
      const silent = left.filter((voter) => !answering.includes(voter));
      return refused(
        refuse(
          'WouldLoseQuorum',
          `without ${name}, only ${answering.length} of ${left.length} members would be reachable, but ${needed} are needed`,
          `restart or remove ${silent.map((voter) => findMember(membership, voter)?.name ?? voter).join(', ')} first`,
          { member: name, answering: answering.length, needed },
        ),
      );
    }
  }
  return ok({ member: found.value, ...removal(id, removedAudit(found.value, options.author, wallMs)) });
}

/** Returns the member whose leader priority may be set. @param which name or id */
export function planPriority(
  view: GroupView,
  which: string,
  priority: number,
  options: MemberChangeOptions = {},
): Result<Member> {
  if (priority > LEADER_PRIORITY_MAX) {
    return refused(
      refuse('InvalidArgument', `${priority} is not a valid leader priority`, `use 0 to ${LEADER_PRIORITY_MAX}`),
    );
  }
  const conflict = membershipConflict(view, options.expectVersion);
  return conflict === undefined ? findWhich(view.membership, which) : refused(conflict);
}

/** Chooses the next leader. @param which name or id; undefined chooses by priority, and then the most up-to-date voter */
export function planTransfer(
  view: GroupView,
  which: string | undefined,
  options: MemberChangeOptions = {},
): Result<Member> {
  const { membership } = view;
  const conflict = membershipConflict(view, options.expectVersion);
  if (conflict !== undefined) {
    return refused(conflict);
  }
  if (which !== undefined) {
    const found = findWhich(membership, which);
    if (found.type === 'refused') {
      return found;
    }
    const { id, name } = found.value;
    if (id === view.self) {
      return found;
    }
    if (!isVoter(membership, id) || !isCaughtUp(view, id)) {
      return refused(
        refuse(
          'MemberNotReady',
          isVoter(membership, id) ? `${name} is unreachable or lagging` : `${name} is not a voter yet`,
          'check the members: braid ctl pd member list',
          { member: name },
        ),
      );
    }
    return found;
  }
  const priority = ({ id }: ProgressView): number => priorityOf(findMember(membership, id));
  let best: ProgressView | undefined;
  for (const candidate of view.progress) {
    if (
      candidate.id !== view.self &&
      isVoter(membership, candidate.id) &&
      isCaughtUp(view, candidate.id) &&
      (best === undefined || (priority(candidate) - priority(best) || candidate.match - best.match) > 0)
    ) {
      best = candidate;
    }
  }
  const member = best === undefined ? undefined : findMember(membership, best.id);
  return member === undefined
    ? refused(
        refuse(
          'MemberNotReady',
          'no other member can currently become the leader',
          'check the members: braid ctl pd member list',
        ),
      )
    : ok(member);
}
