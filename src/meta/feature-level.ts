/**
 * A feature level names the commands, fields and formats that a version understands. Every process reports its level to PD. Whatever
 * came with a level is written only once all processes of the cluster have it, because an older one stops at what it cannot read.
 */

/** The level of this version. */
export const FEATURE_LEVEL = 14;
/**
 * The level of the last release. This version uses all features up to it without a check, and does not run beside a process that lacks
 * them (`server/old-processes.ts`). It still reads the data of every level.
 */
export const FLOOR_LEVEL = 13;
/** The level of a process or a record that states none. */
export const FIRST_FEATURE_LEVEL = 1;

/** The puts and deletes of a log entry may say what they replace. */
export const LEAN_COMMIT_LEVEL = 14;
/** A prewrite may add to a counter that has changed since its transaction began. */
export const ADDITION_LEVEL = 14;
/** PD can spread a region evenly within a range. */
export const RANGE_SCATTER_LEVEL = 14;
/** A store that stops saves the ranges in which it has no value with a TTL. */
export const TTL_FREE_RANGES_LEVEL = 14;

/** The first version of the program with each level, beginning with level 1. */
const SINCE: readonly string[] = [
  '0.1.0',
  '0.2.0',
  '0.3.0',
  '0.4.0',
  '0.7.0',
  '0.8.0',
  '0.9.0',
  '0.10.0',
  '0.11.0',
  '0.12.0',
  '0.13.0',
  '0.14.0',
  '0.15.0',
  '0.16.0',
];

/** The oldest program that has a level, for people who are to install one. */
export const versionOfLevel = (level: number): string => SINCE[level - 1] ?? `with feature level ${level}`;
