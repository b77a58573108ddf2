/** How stores introduce themselves to each other: metadata of every store-to-store call. */
import { RpcError, RpcStatus, type ServerCall } from '../../env/net.ts';
import { FIRST_FEATURE_LEVEL, FLOOR_LEVEL } from '../../meta/feature-level.ts';
import { addressee, formatAddressee, isAddressee } from '../addressee.ts';
import type { StoreIdentity } from '../service/request-context.ts';

const CLUSTER_ID = 'braid-cluster-id';
const FROM_STORE = 'braid-from-store';
const TO_STORE = 'braid-to-store';
const FROM_ADDRESS = 'braid-from-address';
const ANNOUNCED = 'braid-announced';
/** In PutStore: how often the store has started, this time included. */
export const STORE_STARTS = 'braid-store-starts';
/** In PutStore: what the store understands. */
export const STORE_LEVEL = 'braid-feature-level';

/** @param featureLevel in use, as the caller knows */
export const callMetadata = (
  self: StoreIdentity,
  toStore: number,
  featureLevel: number = FLOOR_LEVEL,
): Readonly<Record<string, string>> => ({
  [CLUSTER_ID]: self.clusterId,
  [FROM_STORE]: String(self.storeId),
  [TO_STORE]: addressee(toStore, featureLevel),
});

/** What a store tells the others about itself when it connects, so that they do not depend on PD for it. */
export interface Introduction {
  readonly address: string;
  /** The number of starts that its disk records. */
  readonly starts: number;
  /** Whether PD has accepted this start. */
  readonly isAnnounced: boolean;
}

export const introductionMetadata = ({
  address,
  starts,
  isAnnounced,
}: Introduction): Readonly<Record<string, string>> => ({
  [FROM_ADDRESS]: address,
  [STORE_STARTS]: String(starts),
  [ANNOUNCED]: String(isAnnounced),
});

/** Returns undefined for a call without an introduction. */
export function introductionOf({ metadata }: ServerCall): Introduction | undefined {
  const address = metadata[FROM_ADDRESS];
  return address === undefined
    ? undefined
    : { address, starts: startsOf(metadata[STORE_STARTS]) ?? 0, isAnnounced: metadata[ANNOUNCED] === 'true' };
}

/** The start counter of a PutStore; undefined if the caller sends none, as stores of other programs. */
export const startsOf = (text: string | undefined): number | undefined =>
  text !== undefined && /^[1-9]\d{0,14}$/.test(text) ? Number(text) : undefined;

/** The feature level of a PutStore; stores of the first release send none. */
export const levelOf = ({ metadata }: ServerCall): number =>
  /^[1-9]\d{0,4}$/.test(metadata[STORE_LEVEL] ?? '') ? Number(metadata[STORE_LEVEL]) : FIRST_FEATURE_LEVEL;

/**
 * The id of the calling store. An address may have been given to another store since the caller looked it up, and a
 * message for somebody else must never be stepped.
 * @throws RpcError FAILED_PRECONDITION
 */
export function checkCaller(call: ServerCall, self: StoreIdentity): number {
  const { [CLUSTER_ID]: cluster, [FROM_STORE]: from, [TO_STORE]: to } = call.metadata;
  if (cluster !== self.clusterId || !isAddressee(to, self.storeId)) {
    throw new RpcError(
      RpcStatus.FAILED_PRECONDITION,
      `this is store ${self.storeId} of cluster ${self.clusterId}, not store ${formatAddressee(to)} of cluster ${cluster ?? '?'}`,
    );
  }
  const store = Number(from);
  if (!Number.isSafeInteger(store) || store <= 0) {
    throw new RpcError(RpcStatus.FAILED_PRECONDITION, 'the calling store did not identify itself');
  }
  return store;
}
