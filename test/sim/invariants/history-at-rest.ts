/**
 * H2: at rest all replicas of a region hold the same changes. Each replica groups them into blocks by its own batches, and its
 * offsets and sizes must add up. I9: no history lies outside the regions of its store.
 */
import { compareBytes, equalBytes, fromUtf8, toLatin1 } from '../../../src/base/bytes.ts';
import type { KeyRange } from '../../../src/base/key-range.ts';
import { decodeBlock, offsetOfBlock } from '../../../src/codec/change-block.ts';
import { changeRest, type FoundChange, LAST_TS, readRest, tsRest } from '../../../src/codec/change-record.ts';
import { historyKey, historyRange, partsOfHistoryKey } from '../../../src/engine/keyspace.ts';
import type { DiskView } from './durable.ts';
import { type ObservedMachine, type Tally, textOf, violated } from './observed.ts';

const OPENING = 0n;
const MARK = 1n;
const SIZE = 2n;

/** The first change of a commit is in the first block that does not end before it. */
function holdsFirstChange(view: DiskView, position: Uint8Array, commitTs: bigint): boolean {
  const [[key, block] = []] = view.entriesFrom(position);
  return (
    key !== undefined &&
    block !== undefined &&
    decodeBlock(block, readRest(partsOfHistoryKey(key).rest)).some(({ ts, number }) => ts === commitTs && number === 0)
  );
}

const changeText = (found: FoundChange): string =>
  JSON.stringify(found, (_, field: unknown) =>
    field instanceof Uint8Array ? toLatin1(field) : typeof field === 'bigint' ? String(field) : field,
  );

/** What can be read of the history of a range: no part without its opening, and no change that is marked as forgotten. */
function historyOn(view: DiskView, range: KeyRange): readonly string[] {
  const found: string[] = [];
  let part: string | undefined;
  let forgottenTs = 0n;
  /** The size that the part has recorded, and the end of its last block that can be read. */
  let size = 0;
  let blocksEnd: number | undefined;
  const checkOffset = (offset: number, what: string): void => {
    if (blocksEnd !== undefined && offset !== blocksEnd) {
      violated('H2', `${what} of ${part} is ${offset}, but the blocks before it end at ${blocksEnd}`);
    }
  };
  const { start, end } = historyRange(range);
  for (const [key, value] of view.entriesFrom(start)) {
    if (compareBytes(key, end) >= 0) {
      break;
    }
    const { start: from, openTs, rest } = partsOfHistoryKey(key);
    const { ts, number } = readRest(rest);
    const name = `${textOf(from)}/${openTs}`;
    if (ts === OPENING) {
      checkOffset(size, 'the size');
      [part, forgottenTs, size, blocksEnd] = [name, 0n, 0, undefined];
    } else if (part === name && equalBytes(rest, tsRest(MARK))) {
      forgottenTs = readRest(value).ts;
      // A position within this commit is not told of a gap.
      if (!holdsFirstChange(view, historyKey(from, openTs, changeRest(forgottenTs, 0)), forgottenTs)) {
        violated('H3', `${name} has lost the commit ${forgottenTs}, in the middle of which a reader may stand`);
      }
    }
    if (part !== name) {
      continue;
    }
    if (ts === SIZE) {
      size = Number(readRest(value).ts);
    } else if (ts < SIZE || ts === LAST_TS) {
      found.push(`${name} ${ts}.${number} ${textOf(value)}`);
    } else if (ts > forgottenTs) {
      checkOffset(offsetOfBlock(value), `the offset of block ${ts}.${number}`);
      blocksEnd = offsetOfBlock(value) + key.length + value.length;
      const changes = decodeBlock(value, { ts, number });
      for (const change of changes) {
        if (change.ts > forgottenTs) {
          found.push(`${name} ${changeText(change)}`);
        }
      }
    }
  }
  checkOffset(size, 'the size');
  return found;
}

export function checkHistories(machines: readonly ObservedMachine[], tally: Tally): void {
  const known = new Map<number, { readonly store: number; readonly records: readonly string[] }>();
  for (const { id, store, database } of machines) {
    for (const { region, state } of store?.status() ?? []) {
      if (database === undefined || state !== 'normal' || region.peers.length === 0) {
        continue;
      }
      const records = historyOn(database.view, region.range);
      const other = known.get(region.id);
      if (other === undefined) {
        known.set(region.id, { store: id, records });
        continue;
      }
      const count = Math.max(records.length, other.records.length);
      const at = Array.from({ length: count }, (_, i) => i).find((i) => records[i] !== other.records[i]);
      if (at !== undefined) {
        violated(
          'H2',
          `the history of region ${region.id} on store ${id} has ${JSON.stringify(records[at])} where store ${other.store} has ${JSON.stringify(other.records[at])}`,
        );
      }
      tally.add('histories compared');
      tally.add('history records', records.length);
    }
  }
}

/** After cleaning had its time. */
export function checkHistoryOwners(machines: readonly ObservedMachine[]): void {
  const all = historyRange({ start: new Uint8Array(0), end: new Uint8Array(0) });
  for (const { id, store, database } of machines) {
    for (const [key] of database?.view.entriesFrom(all.start) ?? []) {
      if (compareBytes(key, all.end) >= 0) {
        break;
      }
      const { start } = partsOfHistoryKey(key);
      if (store !== undefined && store.regionOfKey(start) === undefined) {
        violated(
          'I9',
          `store ${id} holds history that begins at ${fromUtf8(start)}, which lies in none of its regions`,
        );
      }
    }
  }
}
