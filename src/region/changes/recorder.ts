/** Notes what an entry changes while it is executed. Every replica finds the same changes. */
import { assert } from '../../base/assert.ts';
import type { KeyRange } from '../../base/key-range.ts';
import { NO_ITEMS } from '../../base/short-list.ts';
import type { Steps } from '../../base/steps.ts';
import type { Change, FoundChange } from '../../codec/change-record.ts';
import type { OldValue, WriteCommand } from '../../codec/command.ts';
import { decodeDataValue, hasExpiry, isExpired } from '../../codec/data-value.ts';
import type { Capture } from '../../meta/capture.ts';
import type { Region } from '../../meta/region.ts';
import { type Revision, revisionBits } from '../../meta/revision.ts';
import { tsMs } from '../../meta/timestamp.ts';
import { PartWriter } from '../../storage/history.ts';
import type { StoreContext } from '../context.ts';
import type { WriteBuffer, WriteTarget } from '../../storage/values.ts';
import { executeWrite, type WriteResult } from '../write/execute.ts';
import type { Coverage } from './coverage.ts';
import type { ExpiryQueue } from './expiry-queue.ts';
import { coverageOf } from './recorded-ranges.ts';
import { executeVersioned } from '../txn/execute.ts';
import { TxnRecords } from '../../storage/versions.ts';

/** The apply FSM or the fast path. */
export interface Executor {
  readonly ctx: StoreContext;
  readonly region: Region;
  /** It must be set if the region is recorded. */
  readonly recording: Recording | undefined;
}

/**
 * Executes an entry, and notes its changes in the history and in the summary of the region, if the region has those.
 * @param maxRevision the newest commit before the entry
 */
export function executeObserved(
  executor: Executor,
  command: WriteCommand,
  writes: WriteBuffer,
  maxRevision: Revision,
): Steps<WriteResult> {
  const { ctx, region } = executor;
  const target = ctx.meta.summaries.observe(region, maxRevision, writes);
  return region.capture === undefined
    ? executeIn(region, command, target, writes, maxRevision)
    : executeRecorded(executor, command, target, writes, maxRevision);
}

function* executeRecorded(
  { ctx, region, recording }: Executor,
  command: WriteCommand,
  target: WriteTarget,
  writes: WriteBuffer,
  maxRevision: Revision,
): Steps<WriteResult> {
  const capture = region.capture as Capture;
  const recorder = new Recorder(
    target,
    writes,
    capture,
    (recording as Recording).coverageOf(region),
    ctx.meta.expiries,
  );
  const result = yield* executeIn(region, command, recorder, writes, maxRevision);
  (recording as Recording).add(region.range.start, capture, recorder.changes, writes);
  return result;
}

function executeIn(
  { id, versioning }: Region,
  command: WriteCommand,
  target: WriteTarget,
  writes: WriteBuffer,
  maxRevision: Revision,
): Steps<WriteResult> {
  if (versioning === undefined) {
    return executeWrite(command, target, maxRevision);
  }
  assert(command.stamp?.timestamps !== undefined, 'a write without timestamps is in a versioned region', {
    region: id,
  });
  return executeVersioned(command, new TxnRecords(versioning, target, writes, command.stamp), maxRevision);
}

/** What an applier carries from one recorded entry to the next. */
export class Recording {
  readonly #ctx: StoreContext;
  #writer: PartWriter | undefined;
  /** The part of the history for which the expiry queue was told to scan the region. */
  #scannedOpenTs: bigint | undefined;
  #unpublished: FoundChange[] | undefined;
  #covered: { readonly region: Region; readonly coverage: Coverage } | undefined;

  constructor(ctx: StoreContext) {
    this.#ctx = ctx;
  }

  /** Call when the disk holds this descriptor. A new part of the history may cover values that no recorder has seen. */
  noteDurable(region: Region): void {
    if (region.capture !== undefined && region.capture.openTs !== this.#scannedOpenTs) {
      this.#scannedOpenTs = region.capture.openTs;
      this.#ctx.meta.expiries.scan(region);
    }
  }

  /** Every command that adds a range also replaces the descriptor, which must be that of a recorded region. */
  coverageOf(region: Region): Coverage {
    if (this.#covered?.region !== region) {
      const coverage = coverageOf(this.#ctx, region);
      assert(coverage?.records === (region.capture?.rangeRecords ?? 0), 'recorded ranges are missing', {
        region: region.id,
      });
      this.#covered = { region, coverage };
    }
    return this.#covered.coverage;
  }

  /** Adds the changes of one entry to the open part of the history. */
  add(start: Uint8Array, { openTs }: Capture, changes: readonly FoundChange[], writes: WriteBuffer): void {
    if (changes.length === 0) {
      return;
    }
    if (this.#writer?.part.openTs !== openTs) {
      this.#writer = new PartWriter(this.#ctx.engine, { start, openTs });
    }
    this.#writer.append(writes, changes);
    if (writes.replaced?.hasStubs !== true) {
      changes.forEach((found) => (this.#unpublished ??= []).push(found));
    }
  }

  /** Returns the changes that were added since the last call, for the readers that wait. */
  takeUnpublished(): readonly FoundChange[] {
    const changes = this.#unpublished ?? NO_ITEMS;
    this.#unpublished = undefined;
    return changes;
  }
}

/** What a write replaces. It has a value only if the history keeps that. */
interface Replaced {
  readonly value: Uint8Array | undefined;
  readonly expireAtMs: number;
}

/** Collects the changes of one entry to the recorded keys. */
class Recorder implements WriteTarget {
  readonly changes: FoundChange[] = [];
  readonly #buffer: WriteTarget;
  readonly #writes: WriteBuffer;
  readonly #capture: Capture;
  readonly #coverage: Coverage;
  readonly #expiries: ExpiryQueue;
  #revision = 0n;
  #commitTs: bigint | undefined;
  #number = 0;

  constructor(buffer: WriteTarget, writes: WriteBuffer, capture: Capture, coverage: Coverage, expiries: ExpiryQueue) {
    this.#buffer = buffer;
    this.#writes = writes;
    this.#capture = capture;
    this.#coverage = coverage;
    this.#expiries = expiries;
  }

  /** What follows belongs to this commit. */
  beginCommit(revision: Revision): void {
    this.#buffer.beginCommit?.(revision);
    this.#revision = revisionBits(revision);
    this.#number = 0;
  }

  setCommitTs(ts: bigint | undefined): void {
    this.#commitTs = this.#capture.keepsCommitTs ? ts : undefined;
  }

  read(key: Uint8Array): Uint8Array | undefined {
    return this.#buffer.read(key);
  }

  put(key: Uint8Array, stored: Uint8Array, old?: OldValue): void {
    const isRecorded = this.#coverage.includes(key);
    // The expiry queue takes every value with a TTL, because its key may be watched by the time it expires.
    if (!isRecorded && !hasExpiry(stored)) {
      this.#buffer.put(key, stored);
      return;
    }
    const { value, expireAtMs } = valueOf(stored);
    const before = this.#replaced(key, isRecorded, old);
    const existed = before !== undefined && !isExpired(before.expireAtMs, tsMs(this.#revision));
    const previous = existed ? before.value : undefined;
    this.#buffer.put(key, stored);
    if (isRecorded) {
      this.#note({ type: 'put', key, value, expireAtMs, previous, existed });
    }
    this.#forgetExpiry(key, before);
    if (expireAtMs !== 0) {
      this.#expiries.add({ key, expireAtMs });
    }
  }

  delete(key: Uint8Array, hasExpired: boolean = false, old?: OldValue): void {
    // The expiry queue needs the old expiry of any key. An entry that stayed would make followers scan the region again.
    const isRecorded = this.#coverage.includes(key);
    const before = this.#replaced(key, isRecorded, old);
    this.#buffer.delete(key, hasExpired);
    this.#forgetExpiry(key, before);
    if (before !== undefined && isRecorded) {
      this.#note({ type: 'delete', key, previous: before.value, cause: hasExpired ? 'ttl' : 'client' });
    }
  }

  deleteRange(range: KeyRange): void {
    this.#buffer.deleteRange(range);
    this.#note({ type: 'delete-range', start: range.start, end: range.end });
  }

  #replaced(key: Uint8Array, isRecorded: boolean, old: OldValue | undefined): Replaced | undefined {
    if (isRecorded && this.#capture.keepsPrevious) {
      const stored = this.#buffer.read(key);
      return stored && valueOf(stored);
    }
    const expireAtMs = old === undefined ? this.#writes.readExpiry(key) : old;
    return expireAtMs === undefined || expireAtMs === 'absent' ? undefined : { value: undefined, expireAtMs };
  }

  #forgetExpiry(key: Uint8Array, before: Replaced | undefined): void {
    const expireAtMs = before?.expireAtMs ?? 0;
    if (expireAtMs !== 0) {
      this.#expiries.remove({ key, expireAtMs });
    }
  }

  #note(change: Change): void {
    this.changes.push({ ts: this.#revision, number: this.#number++, change, commitTs: this.#commitTs });
  }
}

function valueOf(stored: Uint8Array): { readonly value: Uint8Array; readonly expireAtMs: number } {
  const found = decodeDataValue(stored);
  if (found === undefined) {
    throw new Error('a stored value has an unknown format');
  }
  return found;
}
