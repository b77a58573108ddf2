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
import { MIB } from '../../base/units.ts';
import type { WriteOp } from '../../codec/command.ts';
import type { Engine, WriteBatch } from '../../env/engine.ts';
import { applyStates } from '../../storage/region-records.ts';
import { ReplacedValues } from '../../storage/replaced-values.ts';
import type { Applier } from '../apply/applier.ts';
import { type Applying, delay, freeSpace, writePage } from '../apply/waits.ts';
import { finishWrite, mayCopyValues, startWrite, type Write } from '../apply/write-entry.ts';
import type { EntryOutcome } from '../messages.ts';
import { keysOfOp } from './operations.ts';

const PAGE_BYTES: number = MIB;
/** A lookup takes about as long as reading this many bytes. */
const LOOKUP_BYTES = 4096;

/** Whether the result of an operation is independent of the content of the value that it replaces. */
function acceptsStub(op: WriteOp, isCommit: boolean): boolean {
  switch (op.type) {
    case 'txn':
      return op.command.type !== 'pessimistic-lock' || !op.command.returnsValues;
    case 'check':
      return isCommit && op.expects.type !== 'value' && op.expects.type !== 'counter';
    default:
      return op.type === 'put' || op.type === 'delete' || op.type === 'expire';
  }
}

/** Returns the keys whose content matters, in Latin-1. */
function keysNeededWhole({ ops, stamp }: Write['command']): Set<string> {
  const commits = new Set(stamp?.commits);
  const inCommit = stamp?.requests.flatMap((count, i) => Array<boolean>(count).fill(commits.has(i)));
  return new Set(ops.flatMap((op, i) => (acceptsStub(op, inCommit?.[i] === true) ? [] : keysOfOp(op).map(toLatin1))));
}

const nextStep = (applier: Applier): Applying<void> => delay(applier, 0, 'large-write');

export function* applyLargeWrite(applier: Applier, write: Write): Applying<EntryOutcome> {
  const replaced = yield* readStubs(applier, write);
  const steps = startWrite(applier, { ...write, replaced });
  let step: ReturnType<typeof steps.next>;
  do {
    yield* nextStep(applier);
    step = steps.next();
  } while (step.done !== true);
  for (const batch of deferredPages(applier.ctx.engine, replaced)) {
    yield* freeSpace(applier);
    // This is the state before the entry. Its commit index makes a restart complete the entry before it does anything else.
    applyStates.put(batch, applier.region.id, applier.pipeline.applyState);
    yield* writePage(applier, batch);
  }
  applier.pipeline.extras.wakesReaders = replaced.hasStubs;
  return finishWrite(applier, write, step.value);
}

function* readStubs(applier: Applier, { command, keys }: Write): Applying<ReplacedValues> {
  const replaced = new ReplacedValues(applier.ctx.engine);
  const whole = keysNeededWhole(command);
  let bytes = Infinity;
  const all = mayCopyValues(applier.region, command.ops) ? [...keys.values, ...keys.expiries] : [];
  for (const [i, key] of all.entries()) {
    if (bytes >= PAGE_BYTES) {
      yield* nextStep(applier);
      bytes = 0;
    }
    if (i >= keys.values.length) {
      bytes += LOOKUP_BYTES + replaced.loadExpiry(key);
    } else if (!whole.has(toLatin1(key))) {
      bytes += LOOKUP_BYTES + replaced.loadStub(key);
    }
  }
  return replaced;
}

/** Builds the records that copy the values of stubs, one page at a time. */
function* deferredPages(engine: Engine, replaced: ReplacedValues): Iterable<WriteBatch> {
  let batch = engine.createBatch();
  for (const records of replaced.deferred) {
    for (const [key, value] of records()) {
      batch.put(key, value);
      if (batch.bytes >= PAGE_BYTES) {
        yield batch;
        batch = engine.createBatch();
      }
    }
  }
  if (batch.count > 0) {
    yield batch;
  }
}
