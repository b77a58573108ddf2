/**
 * The ids and results of the writes that the replicas of a store have executed most recently, for clients that have lost an answer.
 *
 * The memory belongs to the store and not to a region, so splits and merges do not affect it. A write that changed nothing, such as one
 * whose condition failed, is not remembered, because its client may simply send it again.
 */
import { BoundedQueue } from '../../base/bounded-queue.ts';
import { copyBytes } from '../../base/bytes.ts';
import { type KeyRange, rangeContains } from '../../base/key-range.ts';
import { MIB } from '../../base/units.ts';
import type { WriteCommand, WriteOp, WriteStamp } from '../../codec/command.ts';
import type { DataValue } from '../../codec/data-value.ts';
import type { Clock } from '../../env/clock.ts';
import { revisionAfter, revisionBits } from '../../meta/revision.ts';
import { keepsPrevious } from '../../meta/write-id.ts';
import type { OpResult } from '../messages.ts';
import type { WriteResult } from './execute.ts';

const TABLE_BITS = 12;
const TABLE_SLOTS: number = 1 << TABLE_BITS;
const TABLE_WRITES_MAX: number = (TABLE_SLOTS * 3) / 4;
/** They hold 393,216 writes in 8 MiB, or in 12 MiB if all of them have increments. */
const TABLES_MAX = 128;
/** Values have a budget of their own, so that a few large ones do not displace the ids of other callers. */
const DETAILS_BYTES_MAX: number = 8 * MIB;
const DETAIL_OVERHEAD_BYTES = 256;
const SNAPSHOTS_MAX = 256;

/** The part of a result that has no fixed size. */
interface Detail {
  /** The value that a conditional write has replaced. */
  readonly previous?: DataValue;
  /** The end of a deleted range. */
  readonly endKey?: Uint8Array;
}

export interface AppliedWrite extends Detail {
  readonly revision: bigint;
  /** The value after an increment. */
  readonly count: number;
}

/** A hash table with open addressing. Typed arrays keep the remembered writes away from the garbage collector. */
class Table {
  readonly ids = new Float64Array(TABLE_SLOTS);
  readonly revisions = new BigUint64Array(TABLE_SLOTS);
  counts: Float64Array | undefined;
  size = 0;
  /** The monotonic time at which the table became full. */
  closedAtMs = 0;

  /** Returns the slot that has the id, or the empty one that would get it. */
  slotOf(id: number): number {
    let slot = Math.imul(id, 0x9e3779b1) >>> (32 - TABLE_BITS);
    while (this.ids[slot] !== 0 && this.ids[slot] !== id) {
      slot = (slot + 1) % TABLE_SLOTS;
    }
    return slot;
  }
}

const detailBytes = ({ previous, endKey }: Detail): number =>
  DETAIL_OVERHEAD_BYTES + (previous?.value.length ?? 0) + (endKey?.length ?? 0);

/** The checks of a request come before its other operations, so the first result that is not a passed check decides. */
function tookEffect(results: readonly OpResult[], first: number): boolean {
  let at = first;
  let result = results[at];
  while (result?.type === 'checked' && result.holds) {
    result = results[++at];
  }
  return result?.type === 'compared' ? result.swapped : result?.type === 'done' || result?.type === 'adjusted';
}

/** Returns the ids of the transactions that an executed entry has committed. */
export function committedIds({ requests, ids, commits }: WriteStamp, { results }: WriteResult): number[] {
  let first = 0;
  const firsts = requests.map((count) => (first += count) - count);
  return (commits ?? []).filter((i) => tookEffect(results, firsts[i] as number)).map((i) => ids?.[i] as number);
}

export class RecentWrites {
  readonly #clock: Pick<Clock, 'monoMs'>;
  /** The oldest comes first. */
  readonly #tables: Table[] = [];
  readonly #details = new BoundedQueue<Detail & { readonly id: number }>(DETAILS_BYTES_MAX / DETAIL_OVERHEAD_BYTES);
  #detailsBytes = 0;
  readonly #snapshots: { readonly range: KeyRange; readonly atMs: number }[] = [];
  /** Every write that was executed after this monotonic time is remembered. */
  #completeSinceMs: number;

  constructor(clock: Pick<Clock, 'monoMs'>) {
    this.#clock = clock;
    this.#completeSinceMs = clock.monoMs();
  }

  /** Call this for every executed entry of writes. */
  note({ ops, stamp }: WriteCommand, { results, firstRevision }: WriteResult): void {
    if (stamp?.ids === undefined) {
      return;
    }
    let at = 0;
    let revision = firstRevision;
    for (let i = 0; i < stamp.ids.length; i++) {
      const id = stamp.ids[i] as number;
      if (id !== 0 && tookEffect(results, at)) {
        this.#add(id, revisionBits(revision), ops[at] as WriteOp, results[at] as OpResult);
      }
      at += stamp.requests[i] as number;
      revision = revisionAfter(revision);
    }
  }

  /** A snapshot contains writes that this store has not executed. */
  noteSnapshot(range: KeyRange): void {
    if (this.#snapshots.length === SNAPSHOTS_MAX) {
      this.#forgetUpTo(this.#snapshots.shift()?.atMs);
    }
    this.#snapshots.push({ range, atMs: this.#clock.monoMs() });
  }

  find(id: number): AppliedWrite | undefined {
    for (const table of this.#tables) {
      const slot = table.slotOf(id);
      if (table.ids[slot] !== 0) {
        const detail = this.#details.peek().findLast((each) => each.id === id);
        return { ...detail, revision: table.revisions[slot] as bigint, count: table.counts?.[slot] ?? 0 };
      }
    }
    return undefined;
  }

  /** Returns how far back {@link find} knows every write of the key that the local replica contains. */
  completeForMs(key: Uint8Array): number {
    const snapshot = this.#snapshots.findLast(({ range }) => rangeContains(range, key));
    return this.#clock.monoMs() - Math.max(this.#completeSinceMs, snapshot?.atMs ?? -Infinity);
  }

  #add(id: number, revision: bigint, op: WriteOp, result: OpResult): void {
    const table = this.#openTable();
    const slot = table.slotOf(id);
    table.ids[slot] = id;
    table.revisions[slot] = revision;
    table.size++;
    if (result.type === 'adjusted') {
      (table.counts ??= new Float64Array(TABLE_SLOTS))[slot] = result.count;
    } else if (op.type === 'delete-range') {
      this.#addDetail(id, { endKey: copyBytes(op.range.end) });
    } else if (result.type === 'checked' && result.previous !== undefined && keepsPrevious(id)) {
      this.#addDetail(id, { previous: result.previous });
    }
  }

  #openTable(): Table {
    const newest = this.#tables.at(-1);
    if (newest !== undefined && newest.size < TABLE_WRITES_MAX) {
      return newest;
    }
    if (newest !== undefined) {
      newest.closedAtMs = this.#clock.monoMs();
    }
    if (this.#tables.length === TABLES_MAX) {
      this.#forgetUpTo(this.#tables.shift()?.closedAtMs);
    }
    const table = new Table();
    this.#tables.push(table);
    return table;
  }

  #addDetail(id: number, detail: Detail): void {
    this.#detailsBytes += detailBytes(detail);
    while (this.#detailsBytes > DETAILS_BYTES_MAX && this.#details.length > 0) {
      this.#detailsBytes -= detailBytes(this.#details.shift() as Detail);
    }
    this.#details.forcePush({ id, ...detail });
  }

  #forgetUpTo(monoMs: number = -Infinity): void {
    this.#completeSinceMs = Math.max(this.#completeSinceMs, monoMs);
  }
}
