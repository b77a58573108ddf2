/** The inner limits of the engine. Tests and the simulator make them small, so that they are crossed often. */
import { GIB, KIB, MIB } from '../../base/units.ts';
import { WRITE_BUFFER_BYTES } from './ring.ts';
import { OPEN_TABLES_DEFAULT } from '../settings.ts';
import type { EngineSpace } from '../../env/engine.ts';

export interface Limits {
  /** The size of LevelDB's memtable. Reads make LevelDB merge each one into all levels, so a larger one saves compactions. */
  readonly memtableBytes: number;
  readonly tableFileBytes: number;
  /** LevelDB keeps the index and the filter of so many tables in memory. */
  readonly openTablesMax: number;
  readonly segmentBytes: number;
  /** A segment is filled with so many zeros ahead of its records. */
  readonly zerosAheadBytes: number;
  /** Beyond this the oldest segment is retired, however much of it is live. It bounds the time of a start. */
  readonly segmentsMax: number;
  /** The same for the live keys of the Raft log. It bounds memory. */
  readonly placesMax: number;
  /** Retired segments that are kept for reuse. */
  readonly sparesMax: number;
  /** After so long with few writes, all segments but the last one are retired. A log in use is left alone, because copying it would fill the memtable. */
  readonly quietMs: number;
  /** The last one is retired too if more keys are live: thousands of regions would each keep one in memory. */
  readonly quietPlacesMax: number;
  /** One batch moves at most so many keys from a segment to the database. */
  readonly retireStepKeys: number;
  /** How far the Raft log may get ahead of a batch that yields. Without it a follower would take entries faster than it applies them. */
  readonly leadBytesMax: number;
  /** Smaller values gain more from being stored in order, and compressed, than they cost in compactions. */
  readonly largeValueBytes: number;
  readonly valueFileBytes: number;
  /** So many value files are kept open for reading. */
  readonly openValueFilesMax: number;
  /** The pause between two rounds of garbage collection. With `Infinity`, no value is ever moved. */
  readonly patrolRestMs: number;
  /** One batch rewrites about so many bytes of large values. */
  readonly rewriteStepBytes: number;
  /** Less garbage in a range is not worth a compaction. */
  readonly garbageBytesMin: number;
}

export const DEFAULT_LIMITS: Limits = {
  memtableBytes: WRITE_BUFFER_BYTES,
  tableFileBytes: 8 * MIB,
  openTablesMax: OPEN_TABLES_DEFAULT,
  segmentBytes: 8 * MIB,
  zerosAheadBytes: 256 * KIB,
  segmentsMax: 16,
  placesMax: 100_000,
  sparesMax: 12,
  quietMs: 10_000,
  quietPlacesMax: 2048,
  retireStepKeys: 2048,
  leadBytesMax: 8 * MIB,
  largeValueBytes: 512,
  valueFileBytes: 32 * MIB,
  openValueFilesMax: 1024,
  patrolRestMs: 2_000,
  rewriteStepBytes: 4 * MIB,
  garbageBytesMin: MIB,
};

/** On a smaller disk the files shrink in proportion. Else the Raft log or a single compaction could fill it. */
const FULL_SIZE_FROM_BYTES: number = 2 * GIB;
const SCALE_MIN = 1 / 32;
/** LevelDB makes no smaller ones. */
const TABLE_FILE_BYTES_MIN: number = MIB;

/** A memtable takes at most this share of the disk, because the reserve must hold two of them. */
const MEMTABLE_DISK_SHARE = 1 / 256;

export function limitsForDisk(capacityBytes: number, memtableBytesMax: number = WRITE_BUFFER_BYTES): Limits {
  const scale = Math.min(1, Math.max(SCALE_MIN, capacityBytes / FULL_SIZE_FROM_BYTES));
  const scaled = (name: keyof Limits): number => Math.floor(DEFAULT_LIMITS[name] * scale);
  return {
    ...DEFAULT_LIMITS,
    memtableBytes: Math.min(
      memtableBytesMax,
      Math.max(scaled('memtableBytes'), Math.floor(capacityBytes * MEMTABLE_DISK_SHARE)),
    ),
    tableFileBytes: Math.max(TABLE_FILE_BYTES_MIN, scaled('tableFileBytes')),
    segmentBytes: scaled('segmentBytes'),
    leadBytesMax: scaled('leadBytesMax'),
    valueFileBytes: scaled('valueFileBytes'),
    garbageBytesMin: scaled('garbageBytesMin'),
  };
}

/** LevelDB's bound for the input of a compaction below level 0. It deletes the input only when all of the output is written. */
const COMPACTION_TABLES_MAX = 25;

/** @param stored `topLevels` is the part of the tables in levels 0 and 1 */
export function spaceOf(
  { memtableBytes, tableFileBytes, valueFileBytes }: Limits,
  stored: Readonly<Record<'tables' | 'topLevels' | 'journal' | 'values', number>>,
): EngineSpace {
  // A compaction of level 0 has no bound: it takes every overlapping table of two levels, and both memtables may join them first.
  const inputBytes = Math.max(stored.topLevels, COMPACTION_TABLES_MAX * tableFileBytes);
  const compaction = Math.min(stored.tables, inputBytes) + Math.min(stored.tables, 2 * memtableBytes);
  const collection = Math.min(stored.values, valueFileBytes);
  // A start turns the logs of two memtables into tables, and copies the Raft log into the database.
  const restartBytes = 2 * memtableBytes + stored.journal;
  return {
    workingBytes: compaction + collection + restartBytes,
    restartBytes,
    storedBytes: stored.tables + stored.values + stored.journal,
    reusableBytes: 0,
  };
}
