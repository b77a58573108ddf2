/**
 * The key families: the kinds of records that a range of user keys owns. Snapshots, range cleaning, consistency hashes, region
 * sizes, the engine's caches and the offline tools all loop over this table, so a new kind of record needs only a new row.
 */
import { FULL_RANGE, type KeyRange } from '../base/key-range.ts';
import { decodeDataValue, expiryOf } from '../codec/data-value.ts';
import {
  decodeKeyState,
  decodeOldValue,
  decodeOutcome,
  isDecodableBy,
  UNLOCKED_STATE_BYTES,
} from '../codec/txn-records.ts';
import { isBeyondReach, isOutcomeCollected, type Versioning } from '../meta/versioning.ts';
import {
  commitIdsRange,
  dataRange,
  historyRange,
  keyOfKeyState,
  keyOfTimedKey,
  keyStateRange,
  oldValueRange,
  outcomeRange,
  partsOfHistoryKey,
  startOfSummaryKey,
  summaryRange,
  tsOfTimedKey,
  userKeyOf,
} from './keyspace.ts';

export interface Family {
  /** Returns the stored keys of a range of user keys. All stored keys of a family begin with the same byte. */
  readonly storedRange: (range: KeyRange) => KeyRange;
  /** Returns the user key that a stored key belongs to. It decides which region owns the record. */
  readonly userKeyOf: (stored: Uint8Array) => Uint8Array;
  readonly isValidValue: (value: Uint8Array) => boolean;
  /** The records are the same on every replica, and are part of the consistency hash. */
  readonly isHashed: boolean;
  /** The records count towards the size of a region, and so decide when it splits or merges. */
  readonly isCounted: boolean;
  /** The engine caches the records, and moves large values to value files. */
  readonly isCached: boolean;
  readonly usesValueFiles: boolean;
  /** Returns the expiry time of a record, if the records can have one. */
  readonly expiryOf?: (value: Uint8Array) => number;
  /** The records are only valid while the region records its changes. Snapshots of other regions omit them. */
  readonly needsCapture: boolean;
  /** The records are only valid while the region is versioned. */
  readonly needsVersioning?: boolean;
  /** Returns whether a record with a value of this length counts as a key of its region. By default, none does. */
  readonly isKey?: (valueBytes: number) => boolean;
  /** Returns whether a record counts as absent. Each replica deletes such records at its own pace, so hashes omit them. */
  readonly isGarbage?: (stored: Uint8Array, versioning: Versioning | undefined) => boolean;
}

const HISTORY: Family = {
  storedRange: historyRange,
  userKeyOf: (stored) => partsOfHistoryKey(stored).start,
  isValidValue: () => true,
  isHashed: false,
  isCounted: false,
  isCached: false,
  usesValueFiles: true,
  needsCapture: true,
};

const SUMMARY: Family = {
  storedRange: summaryRange,
  userKeyOf: startOfSummaryKey,
  isValidValue: () => true,
  isHashed: false,
  isCounted: false,
  isCached: false,
  usesValueFiles: false,
  needsCapture: false,
};

const DATA: Family = {
  storedRange: dataRange,
  userKeyOf,
  isValidValue: (value) => decodeDataValue(value) !== undefined,
  isHashed: true,
  isCounted: true,
  isCached: true,
  usesValueFiles: true,
  expiryOf,
  needsCapture: false,
  isKey: () => true,
};

const OF_TRANSACTIONS = { isHashed: true, isCounted: true, needsCapture: false, needsVersioning: true };

const KEY_STATES: Family = {
  ...OF_TRANSACTIONS,
  storedRange: keyStateRange,
  userKeyOf: keyOfKeyState,
  isValidValue: isDecodableBy(decodeKeyState),
  isCached: true,
  usesValueFiles: true,
  // A lock may still become a value, so a region that has one is not empty.
  isKey: (valueBytes) => valueBytes > UNLOCKED_STATE_BYTES,
};

const OUTCOMES: Family = {
  ...OF_TRANSACTIONS,
  storedRange: outcomeRange,
  userKeyOf: keyOfTimedKey,
  isValidValue: isDecodableBy(decodeOutcome),
  isCached: false,
  usesValueFiles: false,
  isGarbage: (stored, versioning) => isOutcomeCollected(versioning, keyOfTimedKey(stored), tsOfTimedKey(stored)),
};

const OLD_VALUES: Family = {
  ...OF_TRANSACTIONS,
  storedRange: oldValueRange,
  userKeyOf: keyOfTimedKey,
  isValidValue: isDecodableBy(decodeOldValue),
  isCached: false,
  usesValueFiles: true,
  isGarbage: (stored, versioning) => isBeyondReach(versioning, keyOfTimedKey(stored), tsOfTimedKey(stored)),
};

const COMMIT_IDS: Family = {
  ...SUMMARY,
  storedRange: commitIdsRange,
  userKeyOf: keyOfTimedKey,
};

/** The families are listed in the order of their stored keys, which is also their order in a snapshot and in a hash. */
export const FAMILIES: readonly Family[] = [HISTORY, KEY_STATES, OUTCOMES, SUMMARY, OLD_VALUES, COMMIT_IDS, DATA];

/** Returns the families in which a region can have valid records. */
export const familiesOf = (region: { readonly capture?: unknown; readonly versioning?: unknown }): readonly Family[] =>
  FAMILIES.filter(
    ({ needsCapture, needsVersioning }) =>
      (!needsCapture || region.capture !== undefined) && (needsVersioning !== true || region.versioning !== undefined),
  );

const BY_FIRST_BYTE: readonly (Family | undefined)[] = Array.from({ length: 256 }, (_, byte) =>
  FAMILIES.find((family) => family.storedRange(FULL_RANGE).start[0] === byte),
);

/** Returns undefined for a key that belongs to no range of user keys, such as a Raft log entry. */
export const familyOf = (stored: Uint8Array): Family | undefined => BY_FIRST_BYTE[stored[0] ?? 0];

/** Returns the stored ranges of the selected families for a range of user keys, in the order of the stored keys. */
export const storedRanges = (
  range: KeyRange,
  isSelected: (family: Family) => boolean = () => true,
): readonly KeyRange[] => FAMILIES.filter(isSelected).map((family) => family.storedRange(range));
