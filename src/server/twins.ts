/**
 * A copy of a data directory has the ids of the original, and looks like a process that has moved. The difference is that its twin, the
 * process on the original directory, still answers at the previous address.
 */
import { AppError } from '../base/app-error.ts';
import { type Net, RpcError } from '../env/net.ts';
import type { GetIdentityResponse } from '../gen/braid/process/v1/process.ts';
import type { Member } from '../pd/replication/membership.ts';
import type { UnaryMethod } from '../rpc/method.ts';
import { processMethods } from '../rpc/services/process.ts';
import { callOnce } from './pd/call-once.ts';

/** A process whose previous machine is gone is delayed by this long. */
const PROBE_TIMEOUT_MS = 2_000;

export class TwinError extends AppError {
  constructor(subject: string, address: string, hint: string) {
    super('DataDir', `${subject} is already running at ${address}, on another copy of this data directory`, { hint });
  }
}

export const storeTwinError = (id: number, address: string): TwinError =>
  new TwinError(
    `store ${id}`,
    address,
    'to add a store, use an empty --data-dir; to run a copy of the cluster, name only the PD of the copy in --pd',
  );

/** Makes one call to the process at an address. Returns the error if there is no answer. */
export async function askProcess<Reply>(
  net: Net,
  address: string,
  method: UnaryMethod<object, Reply>,
): Promise<Reply | RpcError> {
  try {
    return await callOnce(net, address, method, {}, PROBE_TIMEOUT_MS);
  } catch (error) {
    if (error instanceof RpcError) {
      return error;
    }
    throw error;
  }
}

async function identityAt(net: Net, address: string, clusterId: bigint): Promise<GetIdentityResponse | undefined> {
  const identity = await askProcess(net, address, processMethods.getIdentity);
  return identity instanceof RpcError || identity.clusterId !== String(clusterId) ? undefined : identity;
}

/** A process that claims the id of a store. */
export interface StoreClaim {
  readonly id: number;
  readonly address: string;
  readonly startTimestamp?: number;
}

/** Whether another process serves as this store for the same PD. A twin that follows another PD belongs to a separate cluster. */
export async function hasStoreTwin(
  net: Net,
  pd: { readonly clusterId: bigint; readonly members: readonly string[] },
  claim: StoreClaim,
  previousAddress: string,
): Promise<boolean> {
  const other = await identityAt(net, previousAddress, pd.clusterId);
  if (other?.storeId !== claim.id) {
    return false;
  }
  // The previous address may be another name of the present one.
  const isSameProcess =
    other.address === claim.address && other.startTimestamp === (claim.startTimestamp ?? other.startTimestamp);
  return !isSameProcess && other.pdMembers.some((member) => pd.members.includes(member));
}

/** Whether the store still runs at its saved address, for any PD. Call this before the process listens, or it may find itself. */
export async function isCopiedStore(
  net: Net,
  clusterId: bigint,
  self: StoreClaim,
  savedStores: readonly StoreClaim[],
): Promise<boolean> {
  const previous = savedStores.find(({ id }) => id === self.id)?.address ?? self.address;
  return previous !== self.address && (await identityAt(net, previous, clusterId))?.storeId === self.id;
}

/**
 * Returns whether a PD member that starts is a copy of one that still runs.
 * @throws TwinError if the copy has other members, because it would take its twin's place among them
 */
export async function checkMemberTwin(
  net: Net,
  clusterId: bigint,
  self: Pick<Member, 'id' | 'address'>,
  members: readonly Member[],
): Promise<boolean> {
  const previous = members.find(({ id }) => id === self.id);
  if (previous === undefined || previous.address === self.address) {
    return false;
  }
  const other = await identityAt(net, previous.address, clusterId);
  const isCopy = other?.memberId === self.id && other.address !== self.address;
  if (isCopy && members.length > 1) {
    throw new TwinError(
      `the PD member ${previous.name}`,
      previous.address,
      'to add a member, use an empty --data-dir; to copy a cluster, restore a backup into a new one',
    );
  }
  return isCopy;
}
