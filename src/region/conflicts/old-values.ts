/**
 * The history must know what each write replaces. The leader looks that up once and puts it into the entry, so that its followers read
 * nothing. It can do so only for keys that no earlier write in flight may change. The replicas look up the others when they apply.
 */
import { toLatin1 } from '../../base/bytes.ts';
import type { WriteOp } from '../../codec/command.ts';
import { LEAN_COMMIT_LEVEL } from '../../meta/feature-level.ts';
import { peekOldValue } from '../../storage/replaced-values.ts';
import { WriteBuffer } from '../../storage/values.ts';
import type { WriteRequest } from '../messages.ts';
import type { Replica } from '../replica.ts';
import type { WriteMemory } from './write-memory.ts';

/** The lookups block the store, so those of a larger commit are left to the replicas, which read them in steps. */
const OPS_MAX = 64;

/** A history with previous values needs the whole value, and a versioned region has rules of its own. */
export const needsOldValues = ({ region: { capture, versioning }, ctx }: Replica): boolean =>
  capture?.keepsPrevious === false && versioning === undefined && ctx.cluster.featureLevel >= LEAN_COMMIT_LEVEL;

/** Call this before the memory notes the request. */
export function withOldValues({ ctx, regionId }: Replica, request: WriteRequest, memory: WriteMemory): WriteRequest {
  if (request.ops.length > OPS_MAX) {
    return request;
  }
  const unwritten = ctx.router.unwritten(regionId);
  const earlier: string[] = [];
  const ops = request.ops.map((op): WriteOp => {
    if (op.type === 'txn' || op.type === 'delete-range') {
      return op;
    }
    const text = toLatin1(op.key);
    const isCertain = (op.type === 'put' || op.type === 'delete') && !earlier.includes(text) && memory.isSettled(text);
    earlier.push(text);
    const old = isCertain ? peekOldValue(ctx.engine, op.key, WriteBuffer.newestIn(unwritten, text)) : undefined;
    return isCertain && old !== undefined ? { ...op, old } : op;
  });
  return { ...request, ops };
}
