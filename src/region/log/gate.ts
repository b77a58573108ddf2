/**
 * What may enter the log of a region. Every replica executes an entry in the same way, so one that cannot be executed
 * stops them all, and again at each start. Callers check for better messages; this is the check that counts.
 */
import { regionId } from '../../base/ids.ts';
import type { AdminCommand, Lifetime, WriteOp } from '../../codec/command.ts';
import { EXPIRY_MS_MAX } from '../../codec/data-value.ts';
import { decodeRaftCommand } from '../../codec/raft-records.ts';
import { RecordError } from '../../codec/record.ts';
import { revisionBits } from '../../meta/revision.ts';
import { POSITION_MAX } from '../../raft/message.ts';
import { regionStates } from '../../storage/region-records.ts';
import type { RaftstoreConfig } from '../config.ts';
import type { StoreContext } from '../context.ts';
import { commandProblem } from '../txn/gate.ts';
import { keyProblem } from './limits.ts';

type KeyLimit = Pick<RaftstoreConfig, 'keySizeMaxBytes'>;

const isMoment = (ms: number): boolean => Number.isSafeInteger(ms) && ms >= 0 && ms <= EXPIRY_MS_MAX;

const hasValidLifetime = ({ expireAtMs, ttlMs = 0 }: Lifetime): boolean => isMoment(expireAtMs) && isMoment(ttlMs);

const isId = (id: number): boolean => Number.isSafeInteger(id) && id > 0 && id < POSITION_MAX;

/** Why an operation may not enter the log. Longer keys than may be written now can still be removed. */
export function opProblem(op: WriteOp, config: KeyLimit): string | undefined {
  switch (op.type) {
    case 'put':
      return hasValidLifetime(op)
        ? keyProblem(op.key, config.keySizeMaxBytes)
        : `a value cannot expire at ${op.expireAtMs} ms`;
    case 'compare-and-swap':
      if (!hasValidLifetime(op)) {
        return `a value cannot expire at ${op.expireAtMs} ms`;
      }
      return op.deletes ? undefined : keyProblem(op.key, config.keySizeMaxBytes);
    case 'expire':
      return isMoment(op.expireAtMs) ? undefined : `no value expires at ${op.expireAtMs} ms`;
    case 'check':
      return op.expects.type !== 'revision' || isTs(revisionBits(op.expects.revision))
        ? undefined
        : 'a condition has an invalid time';
    case 'increment':
    case 'touch':
      return hasValidLifetime(op) && (op.type === 'touch' || Number.isSafeInteger(op.by))
        ? keyProblem(op.key, config.keySizeMaxBytes)
        : `the amount or the time to live of this ${op.type} is too large`;
    case 'txn':
      return commandProblem(op.command, config.keySizeMaxBytes);
    case 'delete':
    case 'delete-range':
      return undefined;
  }
}

const isTs = (ts: bigint): boolean => ts >= 0n && ts < 1n << 63n;

/** Why an admin command may not enter the log; `data` is its encoded form. */
export function adminProblem(
  ctx: Pick<StoreContext, 'config' | 'engine' | 'meta'>,
  command: AdminCommand,
  data: Uint8Array,
): string | undefined {
  try {
    // No replica could read what this one cannot.
    decodeRaftCommand(data);
  } catch (error) {
    if (error instanceof RecordError) {
      return error.message;
    }
    throw error;
  }
  switch (command.type) {
    case 'batch-split': {
      const ids = command.children.flatMap((child) => child.newPeerIds);
      const regions = command.children.map((child) => child.newRegionId);
      if (![...ids, ...regions].every(isId) || new Set(ids).size < ids.length) {
        return 'the new regions or their replicas have invalid ids';
      }
      // The keys of a region that exists already would belong to nobody.
      const known = regions.find(
        (id) => ctx.meta.regions.has(regionId(id)) || regionStates.read(ctx.engine, regionId(id)) !== undefined,
      );
      return known === undefined
        ? command.children
            .map((child) => keyProblem(child.splitKey, ctx.config.keySizeMaxBytes))
            .find((one) => one !== undefined)
        : `region ${known} already exists`;
    }
    case 'change-peer':
      return command.changes.every(({ peer }) => isId(peer.id) && isId(peer.storeId))
        ? undefined
        : 'a replica or its store has an invalid id';
    default:
      return undefined;
  }
}
