/** Walks over all records. LMDB has no checksums of its own, so a get takes a corrupt key for an absent one. */
import { EMPTY_BYTES } from '../../base/bytes.ts';
import { KIB } from '../../base/units.ts';
import { corruption, unseal } from '../checksum.ts';
import type { NativeDatabase } from './native.ts';

/** A step blocks the process, so it is short. */
const STEP_BYTES = 128 * KIB;

interface Step {
  readonly records: number;
  readonly bytes: number;
  /** The key at which the next step starts. Undefined after the last record. */
  readonly next: Uint8Array | undefined;
}

/**
 * Yields the bytes of each step, and holds no transaction between steps.
 * @param reading runs a step, unless the database is closed
 * @throws CorruptionError
 */
export function* verifyRecords(database: NativeDatabase, reading: <T>(body: () => T) => T): Generator<number> {
  const before = reading(() => database.getStats());
  let records = 0;
  let start: Uint8Array | undefined;
  do {
    const step = reading(() => verifyStep(database, start));
    records += step.records;
    start = step.next;
    yield step.bytes;
  } while (start !== undefined);
  // A corrupt page header hides records from the walk too. They can be counted only while nothing is written, as at a start.
  if (records !== before.entryCount && reading(() => database.getStats()).lastTxnId === before.lastTxnId) {
    throw corruption(EMPTY_BYTES, `the database has ${records} of its ${before.entryCount} records`);
  }
}

function verifyStep(database: NativeDatabase, start: Uint8Array | undefined): Step {
  let records = 0;
  let bytes = 0;
  let previous: Uint8Array | undefined;
  for (const { key, value } of database.getRange(start === undefined ? {} : { start })) {
    // The checksum covers the key.
    unseal(key, value);
    // A corrupt branch page leaves the records intact, but sends a get to the wrong page, or the walk to one page twice.
    const isInOrder = previous === undefined || Buffer.compare(previous, key) < 0;
    if (!isInOrder || database.getBinaryFast(key)?.length !== value.length) {
      throw corruption(key, 'a stored record cannot be found by its key');
    }
    if (bytes >= STEP_BYTES) {
      return { records, bytes, next: key };
    }
    previous = key;
    records++;
    bytes += key.length + value.length;
  }
  return { records, bytes, next: undefined };
}
