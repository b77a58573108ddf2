/** The call metadata with which PD members identify themselves to each other. */
import { RpcError, RpcStatus, type ServerCall } from '../../../env/net.ts';
import { FEATURE_LEVEL, FIRST_FEATURE_LEVEL } from '../../../meta/feature-level.ts';
import { addressee, formatAddressee, isAddressee } from '../../addressee.ts';
import { tooOld } from '../../../pd/time/process-manager.ts';
import { type Member, type Membership, wasRemoved } from '../../../pd/replication/membership.ts';

const CLUSTER_ID = 'braid-cluster-id';
const FROM_ID = 'braid-from-member';
const FROM_NAME = 'braid-from-name';
const FROM_ADDRESS = 'braid-from-address';
const TO_ID = 'braid-to-member';
const FEATURE_LEVEL_KEY = 'braid-feature-level';

/** The current identity of a member. */
export interface GroupIdentity {
  /** The cluster id; 0 until the cluster has one. */
  readonly clusterId: bigint;
  readonly self: Member;
  readonly membership: Membership;
  /** The feature level that another member needs to exchange messages with this one. */
  readonly featureLevel: number;
}

/** The text in a refusal from which a member recognizes that it was removed. */
export const REMOVED_WORDS = 'was removed from the cluster';

export const groupMetadata = (identity: GroupIdentity, to: Member): Readonly<Record<string, string>> => ({
  [CLUSTER_ID]: String(identity.clusterId),
  [FROM_ID]: String(identity.self.id),
  [FROM_NAME]: identity.self.name,
  [FROM_ADDRESS]: identity.self.address,
  [TO_ID]: addressee(to.id, identity.featureLevel),
  [FEATURE_LEVEL_KEY]: String(FEATURE_LEVEL),
});

/**
 * Validates and returns the calling member. An address may have been reassigned to another member or cluster since the caller
 * learned it, and a message meant for another member must never reach the Raft core.
 * @throws RpcError FAILED_PRECONDITION
 */
export function checkMember(call: ServerCall, identity: GroupIdentity): Member {
  const { metadata } = call;
  const { clusterId, self, membership } = identity;
  if (clusterId === 0n || metadata[CLUSTER_ID] !== String(clusterId) || !isAddressee(metadata[TO_ID], self.id)) {
    throw new RpcError(
      RpcStatus.FAILED_PRECONDITION,
      `this is member ${self.id} of cluster ${clusterId}, not member ${formatAddressee(metadata[TO_ID])} of cluster ${metadata[CLUSTER_ID] ?? '?'}`,
    );
  }
  const from: Member = {
    id: Number(metadata[FROM_ID]),
    name: metadata[FROM_NAME] ?? '',
    address: metadata[FROM_ADDRESS] ?? '',
  };
  if (!Number.isSafeInteger(from.id) || from.id <= 0 || from.address === '') {
    throw new RpcError(RpcStatus.FAILED_PRECONDITION, 'the calling member did not identify itself');
  }
  refuseRemoved(membership, from);
  const level = Number(metadata[FEATURE_LEVEL_KEY] ?? FIRST_FEATURE_LEVEL);
  if (!(level >= identity.featureLevel)) {
    const { message, hint } = tooOld(`the PD member ${from.name}`, level, identity.featureLevel);
    throw new RpcError(RpcStatus.FAILED_PRECONDITION, `${message}: ${hint}`);
  }
  return from;
}

/** @throws RpcError FAILED_PRECONDITION */
export function refuseRemoved(membership: Membership, from: Member): void {
  if (wasRemoved(membership, from.id)) {
    throw new RpcError(RpcStatus.FAILED_PRECONDITION, `member ${from.id} (${from.name}) ${REMOVED_WORDS}`);
  }
}
