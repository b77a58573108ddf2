/**
 * The checks that `braid offline verify` runs on a store: the rules that every record must satisfy for the store to start and to
 * keep its guarantees. The checks change nothing, and report each violated rule as a finding.
 */
import { AppError } from '../base/app-error.ts';
import { InvariantError } from '../base/assert.ts';
import { compareBytes, EMPTY_BYTES, keyAfter, toHex } from '../base/bytes.ts';
import { Hash64 } from '../base/hash.ts';
import {
  compareEnds,
  FULL_RANGE,
  intersectRanges,
  isEmptyRange,
  type KeyRange,
  rangesOverlap,
  subtractRange,
} from '../base/key-range.ts';
import { formatNumberOf } from '../base/units.ts';
import { encodeRegionLocalState } from '../codec/raft-records.ts';
import { RecordError } from '../codec/record.ts';
import { INIT_LOG_INDEX } from '../codec/store-record.ts';
import { FAMILIES, storedRanges } from '../engine/families.ts';
import { CorruptionError, type Engine } from '../env/engine.ts';
import { findPeerOnStore, formatRegion, type Region } from '../meta/region.ts';
import { loadRegions } from '../store/load.ts';
import { commandOf } from './entry-command.ts';
import { walkRecords } from '../storage/record-walk.ts';
import { INDEX_MAX, isLive, readEntries, type RegionFacts, type StoreFacts } from '../storage/store-content.ts';
import type { VersionedRange } from '../meta/versioning.ts';

export type FindingCode =
  /** The write-ahead log lost acknowledged batches, or the database cannot be opened. */
  | 'DamagedDatabase'
  /** A record does not match its checksum, or cannot be decoded. */
  | 'BadRecord'
  /** A live replica does not list this store. */
  | 'NotOnThisStore'
  /** A live replica lacks a record that it must have. */
  | 'MissingRecord'
  /** Entries between the truncated and the last index are missing. */
  | 'LogGap'
  /** The log ends before the commit index, or has entries after its recorded last index. */
  | 'LogEnd'
  /** An entry has a lower term than the entry before it. */
  | 'TermOrder'
  /** The applied index is greater than the commit index. */
  | 'AppliedBeyondCommit'
  /** Two live replicas own the same keys. */
  | 'OverlappingRanges'
  /** There are rows that no replica owns and that are not scheduled for deletion. */
  | 'OrphanRows'
  /** The store would refuse to start for a reason other than those above. */
  | 'WouldNotStart';

export interface Finding {
  readonly code: FindingCode;
  /** The affected region, or 0 if the finding does not concern a region. */
  readonly regionId: number;
  readonly detail: string;
  /** Additional fields for the output document. */
  readonly more?: Readonly<Record<string, unknown>>;
}

/** The totals of one live region. */
export interface RegionSum {
  readonly id: number;
  readonly appliedIndex: number;
  readonly keys: number;
  readonly sizeBytes: number;
  /**
   * The consistency hash, which covers every stored pair and the region's state. Two replicas at the same applied index must have
   * the same hash. It is undefined for a replica that is installing a snapshot.
   */
  readonly hash: string | undefined;
}

export interface Verification {
  readonly findings: readonly Finding[];
  readonly regions: readonly RegionSum[];
  readonly rows: number;
  readonly rowBytes: number;
  readonly cleaningRows: number;
}

/** The maximum number of bad rows that are listed individually. */
const ROW_FINDINGS_MAX = 100;
/** The maximum number of ranges of orphan rows that are listed. */
const ORPHAN_RANGES_MAX = 100;

/** Checks the records of one replica. */
export function checkRegion(facts: RegionFacts, storeId: number): Finding[] {
  const findings: Finding[] = [];
  const { id, local, raft, apply, log } = facts;
  const add = (code: FindingCode, detail: string): void => {
    findings.push({ code, regionId: id, detail });
  };
  for (const { what, reason } of facts.bad) {
    add('BadRecord', `${what}: ${reason}`);
  }
  if (!isLive(facts) || local === undefined) {
    return findings;
  }
  const peer = findPeerOnStore(local.region, storeId as Region['peers'][number]['storeId']);
  if (peer === undefined) {
    add('NotOnThisStore', `${formatRegion(local.region)} has no peer on store ${storeId}`);
  }
  if (apply === undefined) {
    add('MissingRecord', 'the apply state is missing');
    return findings;
  }
  // A split writes its new regions without a Raft state. The store creates the initial state when it starts.
  const isFresh = raft === undefined || raft.lastIndex < INIT_LOG_INDEX || raft.peerId !== peer?.id;
  const last = isFresh ? INIT_LOG_INDEX : raft.lastIndex;
  const commit = Math.max(isFresh ? INIT_LOG_INDEX : raft.commit, apply.commitIndex);
  const first = apply.truncatedIndex + 1;
  if (last < commit || last < apply.truncatedIndex) {
    add('LogEnd', `the log ends at ${last}, but ${Math.max(commit, apply.truncatedIndex)} is committed`);
  }
  if (log.count > 0 && log.lastIndex > last) {
    add('LogEnd', `there are entries up to ${log.lastIndex} after the last index ${last}`);
  }
  if (apply.appliedIndex > commit) {
    add('AppliedBeyondCommit', `${apply.appliedIndex} is applied, but only ${commit} committed`);
  }
  if (apply.appliedIndex < apply.truncatedIndex) {
    add('LogGap', `the log begins after ${apply.truncatedIndex}, but only ${apply.appliedIndex} is applied`);
  }
  const present = log.count > 0 && log.lastIndex >= first;
  if (last >= first && (!present || log.firstIndex > first)) {
    add('LogGap', `entries ${first} to ${present ? log.firstIndex - 1 : last} are missing`);
  }
  if (present && log.lastIndex < last) {
    add('LogGap', `entries ${log.lastIndex + 1} to ${last} are missing`);
  }
  for (const { from, to } of log.gaps.filter((gap) => gap.to >= first)) {
    add('LogGap', `entries ${Math.max(from, first)} to ${to} are missing`);
  }
  for (const index of log.termDrops) {
    add('TermOrder', `the term of entry ${index} is smaller than the one before it`);
  }
  return findings;
}

/** Checks that the command of every log entry can be decoded. This check of a region runs last, because it reads all entries. */
export async function checkEntries(engine: Engine, facts: RegionFacts): Promise<Finding[]> {
  const findings: Finding[] = [];
  try {
    for await (const entries of readEntries(engine, facts.id, 0, INDEX_MAX)) {
      for (const entry of entries) {
        try {
          commandOf(entry);
        } catch (error) {
          if (!(error instanceof RecordError)) {
            throw error;
          }
          findings.push({
            code: 'BadRecord',
            regionId: facts.id,
            detail: `the command of log entry ${entry.index}: ${error.message}`,
          });
        }
      }
    }
  } catch (error) {
    // An unreadable record has already been reported by the check of the region's records.
    if (!(error instanceof CorruptionError || error instanceof RecordError)) {
      throw error;
    }
  }
  return findings;
}

/** Walks the live regions in key order and reports those that overlap. */
export function checkOverlaps(regions: readonly RegionFacts[]): Finding[] {
  const live = liveInOrder(regions);
  const findings: Finding[] = [];
  // Each region is compared with the earlier region that ends last, so that a wide region is reported with each one that it covers.
  let widest: Region | undefined;
  for (const { region } of live) {
    if (widest !== undefined && rangesOverlap(widest.range, region.range)) {
      findings.push({
        code: 'OverlappingRanges',
        regionId: region.id,
        detail: `${formatRegion(region)} and ${formatRegion(widest)} own the same keys`,
        more: { otherRegionId: widest.id },
      });
    }
    if (widest === undefined || reachesFurther(region, widest)) {
      widest = region;
    }
  }
  return findings;
}

const reachesFurther = (a: Region, b: Region): boolean => compareEnds(a.range.end, b.range.end) > 0;

interface LiveRegion {
  readonly facts: RegionFacts;
  readonly region: Region;
}

export const liveInOrder = (regions: readonly RegionFacts[]): readonly LiveRegion[] =>
  regions
    .filter(isLive)
    .map((facts) => ({ facts, region: facts.local.region }))
    .toSorted((a, b) => compareBytes(a.region.range.start, b.region.range.start));

/** Returns the ranges of user keys that no live region owns. */
export function unownedRanges(regions: readonly RegionFacts[]): readonly KeyRange[] {
  let rest: readonly KeyRange[] = [FULL_RANGE];
  for (const { region } of liveInOrder(regions)) {
    rest = rest.flatMap((range) => subtractRange(range, region.range));
  }
  return rest.filter((range) => !isEmptyRange(range));
}

interface RowSums {
  keys: number;
  sizeBytes: number;
}

/** Reads every record of a range that is part of the consistency hash, in the order of the hash. */
async function sumRows(
  engine: Engine,
  { range, versioning }: VersionedRange,
  onRow: (key: Uint8Array, value: Uint8Array, stored: Uint8Array) => void,
  onBad: (key: Uint8Array, reason: string) => void,
  onPage: () => Promise<void>,
): Promise<RowSums> {
  const sums: RowSums = { keys: 0, sizeBytes: 0 };
  for (const family of FAMILIES.filter(({ isHashed }) => isHashed)) {
    for await (const page of walkRecords(engine, family.storedRange(range))) {
      for (const record of page) {
        if (record.type === 'unreadable') {
          onBad(record.key, record.reason);
          continue;
        }
        const key = family.userKeyOf(record.key);
        const isGarbage = family.isGarbage?.(record.key, versioning) === true;
        sums.keys += Number(family.needsVersioning !== true);
        sums.sizeBytes += isGarbage ? 0 : key.length;
        if (record.type === 'damaged') {
          onBad(key, record.reason);
          continue;
        }
        if (!family.isValidValue(record.value)) {
          onBad(key, 'the bytes are not a valid stored value');
        }
        if (!isGarbage) {
          sums.sizeBytes += record.value.length;
          onRow(key, record.value, record.key);
        }
      }
      await onPage();
    }
  }
  return sums;
}

/** Reads the change history and its summary, which the consistency hash omits, and reports the first corrupt record. */
async function checkHistory(engine: Engine, region: Region, onPage: () => Promise<void>): Promise<Finding[]> {
  for (const range of storedRanges(region.range, ({ isHashed }) => !isHashed)) {
    for await (const page of walkRecords(engine, range)) {
      for (const record of page) {
        if (record.type !== 'record') {
          return [{ code: 'BadRecord', regionId: region.id, detail: `the change history: ${record.reason}` }];
        }
      }
      if (page.length > 0) {
        await onPage();
      }
    }
  }
  return [];
}

export interface VerifyOptions {
  readonly engine: Engine;
  readonly facts: StoreFacts;
  readonly storeId: number;
  readonly formatKey: (key: Uint8Array) => string;
  /** Called periodically with the number of regions done and of rows read so far. */
  readonly onRows: (regionsDone: number, rows: number) => Promise<void>;
}

/** Runs all checks on a store whose database could be opened. */
export async function verifyStore({ engine, facts, storeId, formatKey, onRows }: VerifyOptions): Promise<Verification> {
  const findings: Finding[] = facts.bad.map(({ what, reason }) => ({
    code: 'BadRecord',
    regionId: 0,
    detail: `${what}: ${reason}`,
  }));
  const sums: RegionSum[] = [];
  let rows = 0;
  let rowBytes = 0;
  let badRows = 0;
  const live = liveInOrder(facts.regions);
  for (const region of facts.regions) {
    findings.push(...checkRegion(region, storeId), ...(await checkEntries(engine, region)));
  }
  findings.push(...checkOverlaps(facts.regions));
  const badRow = (regionId: number) => (key: Uint8Array, reason: string) => {
    badRows++;
    if (badRows <= ROW_FINDINGS_MAX) {
      findings.push({ code: 'BadRecord', regionId, detail: `row ${formatKey(key)}: ${reason}` });
    }
  };
  for (const [done, { facts: one, region }] of live.entries()) {
    const hash = new Hash64();
    const before = rows;
    let seen = 0;
    const sum = await sumRows(
      engine,
      region,
      (_key, value, stored) => {
        hash.update(stored).update(value);
        seen++;
      },
      badRow(region.id),
      () => onRows(done, before + seen),
    );
    rows += sum.keys;
    rowBytes += sum.sizeBytes;
    findings.push(...(await checkHistory(engine, region, () => onRows(done, rows))));
    const { local } = one;
    sums.push({
      id: region.id,
      appliedIndex: one.apply?.appliedIndex ?? 0,
      ...sum,
      hash:
        one.state === 'applying' || local === undefined
          ? undefined
          : toHex(hash.update(encodeRegionLocalState(local)).digest()),
    });
  }
  const outside = await checkOrphans(engine, facts, formatKey, badRow(0), () => onRows(live.length, rows));
  findings.push(...outside.findings);
  if (badRows > ROW_FINDINGS_MAX) {
    findings.push({
      code: 'BadRecord',
      regionId: 0,
      detail: `${badRows - ROW_FINDINGS_MAX} more rows cannot be read`,
    });
  }
  if (findings.length === 0) {
    findings.push(...(await checkStart(engine, storeId)));
  }
  return { findings, regions: sums, rows, rowBytes, cleaningRows: outside.cleaningRows };
}

/** Reports rows that no live region owns, unless they are scheduled for deletion. */
async function checkOrphans(
  engine: Engine,
  facts: StoreFacts,
  formatKey: (key: Uint8Array) => string,
  onBad: (key: Uint8Array, reason: string) => void,
  onPage: () => Promise<void>,
): Promise<{ readonly findings: readonly Finding[]; readonly cleaningRows: number }> {
  const findings: Finding[] = [];
  let cleaningRows = 0;
  let left = 0;
  for (const unowned of unownedRanges(facts.regions)) {
    const dirty = facts.cleaning.map((task) => intersectRanges(unowned, task)).filter((range) => range !== undefined);
    for (const range of dirty) {
      cleaningRows += (await sumRows(engine, { range }, () => {}, onBad, onPage)).keys;
    }
    let rest: readonly KeyRange[] = [unowned];
    for (const task of facts.cleaning) {
      rest = rest.flatMap((range) => subtractRange(range, task));
    }
    for (const range of rest) {
      let first: Uint8Array = EMPTY_BYTES;
      let last: Uint8Array = EMPTY_BYTES;
      const sum = await sumRows(
        engine,
        { range },
        (key) => {
          first = first.length === 0 ? key : first;
          last = key;
        },
        onBad,
        onPage,
      );
      if (sum.keys === 0) {
        continue;
      }
      if (findings.length >= ORPHAN_RANGES_MAX) {
        left += sum.keys;
        continue;
      }
      findings.push({
        code: 'OrphanRows',
        regionId: 0,
        detail: `no region of this store owns ${formatNumberOf(sum.keys, 'row')} (${sum.sizeBytes} bytes) from ${formatKey(first)} to ${formatKey(last)}`,
        more: {
          startKey: formatKey(first),
          endKey: formatKey(keyAfter(last)),
          keys: sum.keys,
          sizeBytes: sum.sizeBytes,
        },
      });
    }
  }
  if (left > 0) {
    findings.push({ code: 'OrphanRows', regionId: 0, detail: `${left} more rows in other places belong to no region` });
  }
  return { findings, cleaningRows };
}

/** Loads the regions as the store does when it starts. Loading also deletes leftover records, but only in the scratch copy. */
async function checkStart(engine: Engine, storeId: number): Promise<Finding[]> {
  try {
    await loadRegions(engine, storeId);
    return [];
  } catch (error) {
    if (!(error instanceof AppError || error instanceof InvariantError)) {
      throw error;
    }
    return [{ code: 'WouldNotStart', regionId: 0, detail: error.message }];
  }
}
