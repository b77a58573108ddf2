/**
 * What an engine must hold, derived from the batches that it was given and from nothing that it says.
 *
 *   D1   a read shows every acknowledged batch, and otherwise only batches that were in flight
 *   D2   batches are acknowledged in order; only appends to the Raft log overtake, and only batches that yield
 *   D3   after a crash the engine holds all acknowledged batches, and a part of the others that D2 allows
 */
import { compareBytes, equalBytes, keyAfter, toHex } from '../../../src/base/bytes.ts';
import { expiryOf } from '../../../src/codec/data-value.ts';
import { KeyMap } from '../../../src/base/key-map.ts';
import { isBeforeEnd, type KeyRange, rangeContains } from '../../../src/base/key-range.ts';
import type { MemoryDatabase } from '../memory/crash-model.ts';
import type { EngineWriteBatch } from '../../../src/engine/write-batch.ts';
import type { ScanOptions, ScanPage, WriteOrder } from '../../../src/env/engine.ts';
import { violated } from '../invariants/observed.ts';

type Rows = KeyMap<Uint8Array>;
type Value = Uint8Array | undefined;

export interface Submitted {
  readonly batch: EngineWriteBatch;
  readonly order: WriteOrder;
}

const isSame = (a: Value, b: Value): boolean => (a === undefined || b === undefined ? a === b : equalBytes(a, b));
const briefly = (value: Value): string =>
  value === undefined ? 'nothing' : `${value.length} bytes (${toHex(value.subarray(0, 24))})`;
const mayBeOvertaken = ({ batch, order }: Submitted): boolean => order === 'yields' && batch.raftKeys === 0;

/** The content at one moment. */
export class Moment {
  readonly #store: number;
  readonly #rows: Rows;
  readonly #inFlight: readonly Submitted[];

  constructor(store: number, rows: Rows, inFlight: readonly Submitted[]) {
    this.#store = store;
    this.#rows = rows;
    this.#inFlight = inFlight;
  }

  checkValue(key: Uint8Array, shown: Value, fits: (value: Value) => boolean = (value) => isSame(value, shown)): void {
    const acknowledged = this.#rows.get(key);
    const hasIt = ({ batch }: Submitted): boolean =>
      batch.keys.some((each, i) => equalBytes(each, key) && fits(batch.values[i]));
    if (!fits(acknowledged) && !this.#inFlight.some(hasIt)) {
      violated(
        'D1',
        `the engine of store ${this.#store} shows ${briefly(shown)} for key ${toHex(key)}; it acknowledged ${briefly(acknowledged)}`,
      );
    }
  }

  checkPage(options: ScanOptions, page: ScanPage): void {
    const covered = coveredBy(options, page);
    const shown = new KeyMap<Uint8Array>();
    let previous: Value;
    for (const [key, value] of page.entries) {
      const isInOrder = previous === undefined || compareBytes(previous, key) * (options.reverse === true ? -1 : 1) < 0;
      if (!isInOrder || !rangeContains(options.range, key)) {
        violated('D1', `a page of store ${this.#store} has key ${toHex(key)} out of order or outside its range`);
      }
      this.checkValue(key, value, (stored) => stored !== undefined && showsAs(options, stored, value));
      shown.set(key, value);
      previous = key;
    }
    for (const [key] of this.#rows.entriesFrom(covered.start)) {
      if (!isBeforeEnd(key, covered.end)) {
        break;
      }
      if (!shown.has(key)) {
        this.checkValue(key, undefined);
      }
    }
  }
}

function coveredBy({ range, reverse }: ScanOptions, { entries, more }: ScanPage): KeyRange {
  const last = more ? entries.at(-1)?.[0] : undefined;
  if (last === undefined) {
    return range;
  }
  return reverse === true ? { start: last, end: range.end } : { start: range.start, end: keyAfter(last) };
}

const showsAs = (
  { keysOnly, lengthsOnly, expiriesOnly }: ScanOptions,
  stored: Uint8Array,
  shown: Uint8Array,
): boolean =>
  keysOnly === true ||
  (expiriesOnly === true && expiryOf(stored) === expiryOf(shown)) ||
  (lengthsOnly === true ? stored.length === shown.length : equalBytes(stored, shown));

export class ExpectedContent {
  readonly #store: number;
  readonly #acknowledged: MemoryDatabase;
  /** In the order of the `write` calls. A batch whose write failed stays here until the next start. */
  #inFlight: readonly Submitted[] = [];

  /** @param acknowledged takes the acknowledged batches, so that the other checkers can read it as they read a memory engine */
  constructor(store: number, acknowledged: MemoryDatabase) {
    this.#store = store;
    this.#acknowledged = acknowledged;
  }

  now(): Moment {
    return new Moment(this.#store, this.#acknowledged.view.clone(), this.#inFlight);
  }

  /** The same, but valid only within the current turn, and cheaper. */
  current(): Moment {
    return new Moment(this.#store, this.#acknowledged.view, this.#inFlight);
  }

  submit(submitted: Submitted): void {
    this.#inFlight = [...this.#inFlight, submitted];
  }

  /** @returns whether it has overtaken a batch */
  acknowledge(submitted: Submitted): boolean {
    const earlier = this.#inFlight.slice(0, this.#inFlight.indexOf(submitted));
    this.#inFlight = this.#inFlight.filter((each) => each !== submitted);
    this.#apply(submitted);
    if (earlier.length > 0 && !(submitted.batch.isAppend && earlier.every(mayBeOvertaken))) {
      violated('D2', `the engine of store ${this.#store} acknowledges a batch before ${earlier.length} earlier ones`);
    }
    return earlier.length > 0;
  }

  /** Takes the whole content of an engine that has just been opened, and decides which batches in flight have survived. */
  recover(found: Rows): void {
    const inFlight = this.#inFlight;
    const wrong = differences(this.#acknowledged.view, found);
    const [example] = wrong.values();
    for (let whole = 0; whole <= inFlight.length; whole++) {
      const appends = overtakingAppends(inFlight.slice(whole), wrong.clone(), found);
      if (appends !== undefined) {
        this.#inFlight = [];
        [...inFlight.slice(0, whole), ...appends].forEach((each) => this.#apply(each));
        return;
      }
      compareAfter(inFlight[whole], wrong, found);
    }
    const key = example as Uint8Array;
    violated(
      'D3',
      `after a crash the engine of store ${this.#store} holds what no allowed part of ${inFlight.length} batches in flight explains: ` +
        `key ${toHex(key)} has ${briefly(found.get(key))}; it acknowledged ${briefly(this.#acknowledged.view.get(key))}`,
    );
  }

  #apply({ batch }: Submitted): void {
    const record = { number: 0, batches: [batch], bytes: batch.bytes };
    this.#acknowledged.complete({ ...record, isWritten: true, isSynced: true, isUnreadable: false });
  }
}

/** The keys in which two contents differ, each with itself as its value. */
function differences(a: Rows, b: Rows): Rows {
  const keys: Rows = new KeyMap();
  for (const [key] of [...a.entries(), ...b.entries()]) {
    if (!isSame(a.get(key), b.get(key))) {
      keys.set(key, key);
    }
  }
  return keys;
}

/** Updates the keys that differ from `found`, supposing that one more batch has survived. */
function compareAfter(submitted: Submitted | undefined, wrong: Rows, found: Rows): void {
  submitted?.batch.keys.forEach((key, i) => {
    if (isSame(submitted.batch.values[i], found.get(key))) {
      wrong.delete(key);
    } else {
      wrong.set(key, key);
    }
  });
}

/** The appends that explain the remaining differences if the other batches of `rest` are lost; undefined if none do. */
function overtakingAppends(rest: readonly Submitted[], wrong: Rows, found: Rows): Submitted[] | undefined {
  const appends: Submitted[] = [];
  for (const each of rest) {
    if (wrong.size === 0 || !(each.batch.isAppend || mayBeOvertaken(each))) {
      break;
    }
    if (each.batch.isAppend) {
      appends.push(each);
      compareAfter(each, wrong, found);
    }
  }
  return wrong.size === 0 ? appends : undefined;
}
