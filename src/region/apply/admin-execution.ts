/**
 * The input and the result of executing an admin command. Each folder executes its own commands: it computes the new descriptor,
 * writes region records into the apply batch and returns what the replica must know. A refused command leaves the batch untouched.
 * A command that waits is a generator (`waits.ts`). If continuing could corrupt data, the store stops (`ctx.abort`).
 */
import type { PeerId } from '../../base/ids.ts';
import type { Stamp } from '../../codec/command.ts';
import type { RegionError } from '../../codec/region-error.ts';
import type { ApplyState } from '../../codec/store-record.ts';
import type { WriteBatch } from '../../env/engine.ts';
import type { Region, RegionEpoch } from '../../meta/region.ts';
import type { Revision } from '../../meta/revision.ts';
import type { Entry } from '../../raft/types.ts';
import type { OwnHash } from '../consistency/own-hash.ts';
import type { AdminRefusal, ExecResult } from '../messages.ts';
import { messageOnly } from '../refusal.ts';
import type { Waiter } from './waits.ts';

/** The state of the region right before the entry. */
export interface AdminInput extends Waiter {
  readonly peerId: PeerId;
  readonly applyState: ApplyState;
  readonly isMerging: boolean;
  readonly entry: Entry;
  /** The pending batch. A wait replaces it, so read this property after the last wait. */
  readonly batch: WriteBatch;
  /** The epoch with which the command was proposed. */
  readonly epoch: RegionEpoch;
  /** The replica's own state for consistency checks. */
  readonly hash: OwnHash;
  /** The time that the entry carries. It is undefined in format 1. */
  readonly stamp: Stamp | undefined;
}

export type AdminResult =
  /** The command has no effect. All replicas refuse it alike. */
  | { readonly type: 'refused'; readonly error: RegionError; readonly refusal?: AdminRefusal }
  | {
      readonly type: 'applied';
      readonly region: Region;
      readonly isMerging: boolean;
      readonly applyState: ApplyState;
      readonly result: ExecResult | undefined;
      /** The resulting regions, which are returned to the proposer of the command. */
      readonly regions: readonly Region[];
      /** Clean tasks to start once the batch is durable. */
      readonly cleanTasks: readonly number[];
    };

type Applied = Extract<AdminResult, { type: 'applied' }>;

export const refusedBy = (refusal: AdminRefusal): AdminResult => ({
  type: 'refused',
  refusal,
  error: messageOnly(`${refusal.code}: ${refusal.message}`),
});

export function applied(input: AdminInput, change: Partial<Applied>): Applied {
  const region = change.region ?? input.region;
  return {
    type: 'applied',
    region,
    isMerging: input.isMerging,
    applyState: input.applyState,
    result: undefined,
    regions: [region],
    cleanTasks: [],
    ...change,
  };
}

/** Returns the apply state for a command that counts as a commit, which is one that changes where keys are written from now on. */
export const committed = ({ applyState }: AdminInput, revision: Revision): { readonly applyState: ApplyState } => ({
  applyState: { ...applyState, maxRevision: revision },
});
