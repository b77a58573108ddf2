/**
 * An entry may have many thousands of keys, or replace hundreds of large values, which a versioned or watched region copies. Such
 * an entry is executed in steps, so that it holds about one large value at a time and other regions continue.
 *
 * ```text
 * earlier entries durable ─► stubs of the old values ─► execute ─► old values and history, page by page ─► data and applied index
 * ```
 *
 * The last batch makes the entry visible atomically. No key state leads to the old values before it, and readers of the history
 * stop at the applied revision. After a crash, the entry writes the same pages again.
 */
import { toLatin1 } from '../../base/bytes.ts';
import type { Steps } from '../../base/steps.ts';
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
import { keysOfOp } from './operations.ts';
import { mayCopyValues } from '../apply/write-entry.ts';

const PAGE_BYTES: number = MIB;
/** A lookup takes about as long as reading this many bytes. */
const LOOKUP_BYTES = 4096;
const SPACE_CHECK_MS = 250;

/** The leader admits a write that fits on a majority, so the remaining replicas may have to wait in the middle of it. */
export async function untilSpace(ctx: StoreContext, region: Region, isStopped: () => boolean): Promise<void> {
  while (isOutOfSpace(region, ctx.cluster, ctx.storeId) && !isStopped()) {
    await sleep(ctx.clock, SPACE_CHECK_MS, 'apply-without-space');
  }
}

/** Whether the result of an operation is independent of the content of the value that it replaces. */
const acceptsStub = (op: WriteOp): boolean =>
  op.type === 'txn'
    ? op.command.type !== 'pessimistic-lock' || !op.command.returnsValues
    : op.type === 'put' || op.type === 'delete' || op.type === 'expire';

export interface LargeWrite {
  readonly region: Region;
  readonly command: WriteCommand;
  readonly keys: readonly Uint8Array[];
  /** The state before the entry. Its commit index makes a restart complete the entry before it does anything else. */
  readonly applyState: ApplyState;
  readonly execute: (replaced: ReplacedValues) => Steps<WriteResult>;
  readonly isStopped: () => boolean;
}

export interface LargeWriteResult {
  readonly result: WriteResult;
  /** Whether some of its records were too large for memory, and are therefore only on the disk. */
  readonly hasStubs: boolean;
}

/** Does everything but the last batch. Returns undefined if the applier has stopped. */
export async function writeInSteps(ctx: StoreContext, write: LargeWrite): Promise<LargeWriteResult | undefined> {
  const replaced = await readStubs(ctx, write);
  const steps = write.execute(replaced);
  let result: WriteResult | undefined;
  while (result === undefined) {
    await sleep(ctx.clock, 0, 'large-write');
    if (write.isStopped()) {
      return undefined;
    }
    const step = steps.next();
    result = step.done === true ? step.value : undefined;
  }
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
  return { result, hasStubs: replaced.hasStubs };
}

async function readStubs(ctx: StoreContext, { region, command, keys, isStopped }: LargeWrite): Promise<ReplacedValues> {
  const replaced = new ReplacedValues(ctx.engine);
  const whole = new Set(command.ops.flatMap((op) => (acceptsStub(op) ? [] : keysOfOp(op).map(toLatin1))));
  let bytes = Infinity;
  for (const key of mayCopyValues(region, command.ops) ? keys : []) {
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
