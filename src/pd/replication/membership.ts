/**
 * The members of PD's Raft group. The membership is part of the replicated state: it changes only when an entry is applied, in the
 * same way on every member.
 */
import { assert } from '../../base/assert.ts';
import { decodeRecord, encodeRecord, fieldArray, fieldInt } from '../../codec/record.ts';
import { type AuditInput, packAudit, unpackAudit } from '../state/audit-log.ts';
import { ConfChangeType, type ConfChangeV2, type ConfState } from '../../raft/types.ts';
import { fieldText } from '../state/record.ts';

/** Valid member names. They are easy to type and need no escaping in file systems and shells. */
export const MEMBER_NAME_PATTERN: RegExp = /^[A-Za-z0-9][A-Za-z0-9_.-]{0,62}$/;
/** The maximum number of members. More would make every change slower without adding safety. */
export const MEMBERS_MAX = 9;

export interface Member {
  /** The member's id, which is never 0 and never reused. */
  readonly id: number;
  /** A unique, human-readable name. */
  readonly name: string;
  /** `host:port` for clients, stores and the other members. */
  readonly address: string;
  /** Leadership moves to the healthy voter with the highest priority. Absent means 0. */
  readonly leaderPriority?: number;
}

export const priorityOf = (member: Member | undefined): number => member?.leaderPriority ?? 0;

export interface Membership {
  /** The members, sorted by id. */
  readonly members: readonly Member[];
  readonly confState: ConfState;
  /** The highest id ever assigned. Ids up to it that are not in `members` were removed. */
  readonly lastId: number;
  /** The number of changes since the Raft group was founded. */
  readonly version: number;
}

export const NO_CONF_STATE: ConfState = Object.freeze({
  voters: Object.freeze([]),
  votersOutgoing: Object.freeze([]),
  learners: Object.freeze([]),
  learnersNext: Object.freeze([]),
  autoLeave: false,
});

/** The membership of a member that has just joined and knows no members yet. */
export const EMPTY_MEMBERSHIP: Membership = Object.freeze({
  members: Object.freeze([]),
  confState: NO_CONF_STATE,
  lastId: 0,
  version: 0,
});

/** Returns the single-member membership that founds a cluster. */
export const foundingMembership = (member: Member): Membership => ({
  members: [member],
  confState: { ...NO_CONF_STATE, voters: [member.id] },
  lastId: member.id,
  version: 0,
});

export const findMember = (membership: Membership, id: number): Member | undefined =>
  membership.members.find((member) => member.id === id);

export const memberNamed = (membership: Membership, name: string): Member | undefined =>
  membership.members.find((member) => member.name === name);

export const isVoter = (membership: Membership, id: number): boolean => membership.confState.voters.includes(id);

/** Whether `id` was once a member and has been removed. */
export const wasRemoved = (membership: Membership, id: number): boolean =>
  id <= membership.lastId && findMember(membership, id) === undefined;

/** Whether this member alone is a majority, including in the outgoing half of a joint configuration. */
export const isSoleVoter = ({ confState }: Membership, id: number): boolean =>
  confState.voters.length === 1 && confState.voters[0] === id && confState.votersOutgoing.length === 0;

const byId = (a: Member, b: Member): number => a.id - b.id;

/** Returns the membership after a committed change. @param confState the resulting configuration from the Raft core */
export function changedMembership(before: Membership, change: ConfChangeV2, confState: ConfState): Membership {
  let { members, lastId } = before;
  for (const { type, nodeId } of change.changes) {
    switch (type) {
      case ConfChangeType.RemoveNode:
        members = members.filter((member) => member.id !== nodeId);
        break;
      case ConfChangeType.AddLearnerNode: {
        const joining = decodeMember(change.context);
        assert(joining.id === nodeId, 'a joining member is described by its change', { id: nodeId });
        members = [...members.filter((member) => member.id !== nodeId), joining].sort(byId);
        lastId = Math.max(lastId, nodeId);
        break;
      }
      case ConfChangeType.AddNode:
        assert(
          members.some((member) => member.id === nodeId),
          'only a member is promoted',
          { id: nodeId },
        );
        break;
      case ConfChangeType.UpdateNode:
        break;
    }
  }
  return { members, confState, lastId, version: before.version + 1 };
}

/** The membership after a member got another name, address or priority. Unknown ids change nothing. */
export const updatedMembership = (before: Membership, updated: Partial<Member> & Pick<Member, 'id'>): Membership => ({
  ...before,
  members: before.members.map((member) => (member.id === updated.id ? { ...member, ...updated } : member)),
  version: before.version + 1,
});

/** Returns the audit log entry that a change carries; undefined if it has none. */
export function auditOfChange({ changes: [first], context }: ConfChangeV2): AuditInput | undefined {
  if (context.length === 0 || first === undefined) {
    return undefined;
  }
  const isRemoval = first.type === ConfChangeType.RemoveNode;
  const { fields } = decodeRecord(context, 'membership change', VERSION, isRemoval ? 1 : 3);
  const packed = isRemoval ? fields[0] : fields[3];
  return packed === undefined ? undefined : unpackAudit(packed);
}

/** Encodes the context of a removal, which is its audit log entry. */
export const encodeRemoval = (audit: AuditInput): Uint8Array => encodeRecord(VERSION, [packAudit(audit)]);

// ------------------------------------------------------------------------------------------------------- records

const VERSION = 1;

const packMember = ({ id, name, address }: Member): unknown[] => [id, name, address];

function unpackMember(fields: readonly unknown[]): Member {
  return {
    id: fieldInt(fields[0], 'member id'),
    name: fieldText(fields[1], 'member name'),
    address: fieldText(fields[2], 'member address'),
  };
}

/** @param audit the audit log entry for the join; it is included only in the membership change */
export const encodeMember = (member: Member, audit?: AuditInput): Uint8Array =>
  encodeRecord(VERSION, [...packMember(member), ...(audit === undefined ? [] : [packAudit(audit)])]);

export const decodeMember = (bytes: Uint8Array): Member =>
  unpackMember(decodeRecord(bytes, 'member', VERSION, 3).fields);

export function encodeMembership({ members, confState, lastId, version }: Membership): Uint8Array {
  const { voters, votersOutgoing, learners, learnersNext, autoLeave } = confState;
  return encodeRecord(VERSION, [
    members.map((member) => [
      ...packMember(member),
      ...(member.leaderPriority === undefined ? [] : [member.leaderPriority]),
    ]),
    voters,
    votersOutgoing,
    learners,
    learnersNext,
    autoLeave,
    lastId,
    // The version is absent in records written by older releases.
    ...(version === 0 ? [] : [version]),
  ]);
}

export function decodeMembership(bytes: Uint8Array): Membership {
  const { fields } = decodeRecord(bytes, 'membership', VERSION, 7);
  const ids = (value: unknown, what: string): number[] => fieldArray(value, what).map((id) => fieldInt(id, what));
  return {
    members: fieldArray(fields[0], 'members').map((packed) => {
      const member = fieldArray(packed, 'member');
      return {
        ...unpackMember(member),
        ...(member[3] !== undefined && { leaderPriority: fieldInt(member[3], 'leader priority') }),
      };
    }),
    confState: {
      voters: ids(fields[1], 'voters'),
      votersOutgoing: ids(fields[2], 'outgoing voters'),
      learners: ids(fields[3], 'learners'),
      learnersNext: ids(fields[4], 'next learners'),
      autoLeave: fields[5] === true,
    },
    lastId: fieldInt(fields[6], 'last member id'),
    version: fields[7] === undefined ? 0 : fieldInt(fields[7], 'version of the membership'),
  };
}
