/** The inner limits of the engine. Tests and the simulator make them small, so that they are crossed often. */
import { KIB, MIB } from '../../base/units.ts';

export interface Limits {
  readonly segmentBytes: number;
  /** A segment is filled with so many zeros ahead of its records. */
  readonly zerosAheadBytes: number;
  /** Beyond this the oldest segment is retired, however much of it is live. It bounds the time of a start. */
  readonly segmentsMax: number;
  /** The same for the live keys of the Raft log. It bounds memory. */
  readonly placesMax: number;
  /** Retired segments that are kept for reuse. */
  readonly sparesMax: number;
  /** Without a new segment for so long, all but the last one are retired. */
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
  /** The pause between two rounds of garbage collection. With `Infinity`, no value is ever moved. */
  readonly patrolRestMs: number;
  /** One batch rewrites about so many bytes of large values. */
  readonly rewriteStepBytes: number;
}

export const DEFAULT_LIMITS: Limits = {
  segmentBytes: 8 * MIB,
  zerosAheadBytes: 256 * KIB,
  segmentsMax: 16,
  placesMax: 100_000,
  sparesMax: 12,
  quietMs: 10_000,
  quietPlacesMax: 2048,
  retireStepKeys: 2048,
  leadBytesMax: 8 * MIB,
  largeValueBytes: 4000,
  valueFileBytes: 32 * MIB,
  patrolRestMs: 2_000,
  rewriteStepBytes: 4 * MIB,
};
