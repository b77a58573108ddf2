/** TX7, TX8 and TX10 on a disk: a replica has the records and safe points that belong to its applied index. */
import { inspect } from 'node:util';
import { compareBytes } from '../../../../src/base/bytes.ts';
import { FULL_RANGE, type KeyRange } from '../../../../src/base/key-range.ts';
import {
  decodeKeyState,
  decodeOldValue,
  decodeOutcome,
  encodeKeyState,
  encodeOldValue,
  encodeOutcome,
} from '../../../../src/codec/txn-records.ts';
import {
  keyOfKeyState,
  keyOfTimedKey,
  keyStateRange,
  oldValueRange,
  outcomeRange,
  tsOfTimedKey,
} from '../../../../src/engine/keyspace.ts';
import type { Region } from '../../../../src/meta/region.ts';
import type { DiskView } from '../durable.ts';
import { textOf, violated } from '../observed.ts';
import type { Ledger } from './ledger.ts';
import { horizonOf, type ModelVersioning } from './versioning.ts';

/** The state of a region after one of its entries. */
export interface ExpectedRecords {
  readonly step: number;
  readonly versioning: ModelVersioning | undefined;
}

export interface TxnRecord {
  readonly family: 'key state' | 'outcome' | 'old value';
  readonly key: string;
  readonly ts: bigint;
  readonly value: Uint8Array;
}

const FAMILIES = [
  ['key state', keyStateRange],
  ['outcome', outcomeRange],
  ['old value', oldValueRange],
] as const;

export function recordsOn(view: DiskView, range: KeyRange = FULL_RANGE): TxnRecord[] {
  const records: TxnRecord[] = [];
  for (const [family, storedRange] of FAMILIES) {
    const { start, end } = storedRange(range);
    for (const [stored, value] of view.entriesFrom(start)) {
      if (compareBytes(stored, end) >= 0) {
        break;
      }
      const isTimed = family !== 'key state';
      const key = textOf(isTimed ? keyOfTimedKey(stored) : keyOfKeyState(stored));
      records.push({ family, key, ts: isTimed ? tsOfTimedKey(stored) : 0n, value });
    }
  }
  return records;
}

export const nameOf = ({ family, key, ts }: Omit<TxnRecord, 'value'>): string =>
  `the ${family} of ${key}${family === 'key state' ? '' : ` at ${ts}`}`;

const DECODERS = { 'key state': decodeKeyState, outcome: decodeOutcome, 'old value': decodeOldValue };

const show = ({ family }: TxnRecord, value: Uint8Array | undefined): string =>
  value === undefined ? 'absent' : inspect(DECODERS[family](value), { breakLength: Infinity, compact: true });

/** Each replica deletes at its own pace what nobody may read any more. */
function counts({ family, key, ts }: Omit<TxnRecord, 'value'>, versioning: ModelVersioning | undefined): boolean {
  const horizon = horizonOf(versioning, key);
  if (family === 'key state' || versioning === undefined || horizon === undefined) {
    return family === 'key state';
  }
  return family === 'outcome' ? ts >= versioning.outcomeSafePoint : ts > horizon;
}

function expectedIn(ledger: Ledger, range: KeyRange, { step, versioning }: ExpectedRecords): Map<string, Uint8Array> {
  const records = new Map<string, Uint8Array>();
  const add = (record: Omit<TxnRecord, 'value'>, encode: () => Uint8Array): unknown =>
    counts(record, versioning) && records.set(nameOf(record), encode());
  for (const { key, states, outcomes, oldValues } of ledger.within(range)) {
    const state = states.findLast((one) => one.step <= step)?.state;
    if (state !== undefined && (state.touchedTs !== 0n || state.lock !== undefined)) {
      add({ family: 'key state', key, ts: 0n }, () => encodeKeyState(state));
    }
    outcomes.forEach(
      (one, ts) =>
        one.step <= step &&
        !(one.isDeferred && state?.touchedBy === ts) &&
        add({ family: 'outcome', key, ts }, () => encodeOutcome(one.commitTs)),
    );
    oldValues.forEach(
      (one, ts) =>
        one.step <= step && !one.isDropped && add({ family: 'old value', key, ts }, () => encodeOldValue(one)),
    );
  }
  return records;
}

function checkVersioning(ledger: Ledger, region: Region, expected: ModelVersioning | undefined, where: string): void {
  const held = region.versioning && {
    ...region.versioning,
    segments: region.versioning.segments.map(({ start, sinceTs }) => ({ start: textOf(start), sinceTs })),
  };
  const points = (one: ModelVersioning | undefined): string =>
    one === undefined ? 'no versioning' : `the safe points ${one.safePoint} and ${one.outcomeSafePoint}`;
  if (points(held) !== points(expected)) {
    violated('TX8', `${where} has ${points(held)}; the log makes it ${points(expected)}`);
  }
  for (const { key } of held === undefined ? [] : ledger.within(region.range)) {
    if (horizonOf(held, key) !== horizonOf(expected, key)) {
      violated(
        'TX8',
        `${where} serves ${key} from ${horizonOf(held, key)} on; the log makes it ${horizonOf(expected, key)}`,
      );
    }
  }
}

/** Returns the number of records that were compared. */
export function checkRecords(
  ledger: Ledger,
  view: DiskView,
  region: Region,
  expected: ExpectedRecords,
  where: string,
): number {
  checkVersioning(ledger, region, expected.versioning, where);
  const missing = ledger.step === 0 ? new Map<string, Uint8Array>() : expectedIn(ledger, region.range, expected);
  const total = missing.size;
  for (const record of recordsOn(view, region.range).filter((one) => counts(one, expected.versioning))) {
    const value = missing.get(nameOf(record));
    if (value === undefined || compareBytes(value, record.value) !== 0) {
      violated(
        'TX7',
        `${where} has ${nameOf(record)} as ${show(record, record.value)}; the log makes it ${show(record, value)}`,
      );
    }
    missing.delete(nameOf(record));
  }
  for (const name of missing.keys()) {
    violated('TX7', `${where} lacks ${name}`);
  }
  return total;
}
