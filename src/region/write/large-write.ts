/**
 * A small entry may replace hundreds of large values, which a versioned or watched region copies. Such an entry is executed in
 * steps, so that it holds about one value at a time and other regions continue.
 *
 * ```text
 * earlier entries durable ─► stubs of the old values ─► execute ─► old values and history, page by page ─► data and applied index
 * ```
 *
 * The last batch makes the entry visible atomically. No key state leads to the old values before it, and readers of the history
 * stop at the applied revision. After a crash, the entry writes the same pages again.
 */
import { toLatin1 } from '../../base/bytes.ts';
import { MIB } from '../../base/units.ts';
import type { WriteCommand, WriteOp } from '../../codec/command.ts';
import type { ApplyState } from '../../codec/store-record.ts';
import { sleep } from '../../env/clock.ts';
import type { Region } from '../../meta/region.ts';
import { applyStates } from '../../storage/region-records.ts';
import { ReplacedValues } from '../../storage/replaced-values.ts';
import type { StoreContext } from '../context.ts';
import { writeBatch } from '../jobs/engine-steps.ts';
import { isOutOfSpace } from '../maintenance/room.ts';
import type { WriteResult } from './execute.ts';

/** An entry that replaces more is executed in steps. A region also waits for the disk when its unwritten entries have read more. */
export const REPLACED_BYTES_MAX: number = 2 * MIB;
/** Steps would gain little for so few keys. */
const FEW_KEYS = 2;
const PAGE_BYTES: number = MIB;
/** A lookup takes about as long as reading this many bytes. */
const LOOKUP_BYTES = 2048;
const SPACE_CHECK_MS = 250;

const changesValues = (op: WriteOp): boolean =>
  op.type !== 'txn' ||
  op.command.type === 'commit' ||
  op.command.type === 'resolve' ||
  (op.command.type === 'prewrite' && op.command.isOnePhase);

/** Reads the values that an entry replaces, for its execution in this turn. Returns undefined if they need no check. */
export function readReplaced(
  { engine }: StoreContext,
  region: Region,
  { ops }: WriteCommand,
  keys: readonly Uint8Array[],
): ReplacedValues | 'too-large' | undefined {
  if (keys.length <= FEW_KEYS || (region.versioning ?? region.capture) === undefined || !ops.some(changesValues)) {
    return undefined;
  }
  const replaced = new ReplacedValues(engine);
  return replaced.load(keys, REPLACED_BYTES_MAX) ? replaced : 'too-large';
}

/** The leader admits a write that fits on a majority, so the remaining replicas may have to wait in the middle of it. */
export async function untilSpace(ctx: StoreContext, region: Region, isStopped: () => boolean): Promise<void> {
  while (isOutOfSpace(region, ctx.cluster, ctx.storeId) && !isStopped()) {
    await sleep(ctx.clock, SPACE_CHECK_MS, 'apply-without-space');
  }
}

/** Whether the result of an operation is independent of the content of the value that it replaces. */
const acceptsStub = ({ type }: WriteOp): boolean =>
  type === 'put' || type === 'delete' || type === 'expire' || type === 'txn';

export interface LargeWrite {
  readonly region: Region;
  readonly command: WriteCommand;
  readonly keys: readonly Uint8Array[];
  /** The state before the entry. Its commit index makes a restart complete the entry before it does anything else. */
  readonly applyState: ApplyState;
  readonly execute: (replaced: ReplacedValues) => WriteResult;
  readonly isStopped: () => boolean;
}

/** Does everything but the last batch. Returns undefined if the applier has stopped. */
export async function writeInSteps(ctx: StoreContext, write: LargeWrite): Promise<WriteResult | undefined> {
  const replaced = await readStubs(ctx, write);
  if (write.isStopped()) {
    return undefined;
  }
  const result = write.execute(replaced);
  let batch = ctx.engine.createBatch();
  const writePage = async (): Promise<void> => {
    await untilSpace(ctx, write.region, write.isStopped);
    applyStates.put(batch, write.region.id, write.applyState);
    await (write.isStopped() ? undefined : writeBatch(ctx, batch));
    batch = ctx.engine.createBatch();
  };
  for (const records of replaced.deferred) {
    for (const [key, value] of records()) {
      batch.put(key, value);
      if (batch.bytes >= PAGE_BYTES) {
        await writePage();
      }
      if (write.isStopped()) {
        return undefined;
      }
    }
  }
  if (batch.count > 0) {
    await writePage();
  }
  return result;
}

async function readStubs(ctx: StoreContext, { command, keys, isStopped }: LargeWrite): Promise<ReplacedValues> {
  const replaced = new ReplacedValues(ctx.engine);
  const whole = new Set(command.ops.flatMap((op) => ('key' in op && !acceptsStub(op) ? [toLatin1(op.key)] : [])));
  let bytes = Infinity;
  for (const key of keys) {
    if (bytes >= PAGE_BYTES) {
      await sleep(ctx.clock, 0, 'large-write');
      bytes = 0;
    }
    if (!whole.has(toLatin1(key)) && !isStopped()) {
      bytes += LOOKUP_BYTES + replaced.loadStub(key);
    }
  }
  return replaced;
}
