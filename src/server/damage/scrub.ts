/**
 * Decides when files are verified. LevelDB's newest tables and all records of LMDB are verified before the store serves.
 * All tables, large values and records of LMDB are verified slowly while it serves.
 */
import { MIB } from '../../base/units.ts';
import { type Clock, sleep } from '../../env/clock.ts';
import { CorruptionError, type Engine, EngineOpenError } from '../../env/engine.ts';
import { type Table, tablesOf } from '../../engine/level/tables/manifest.ts';
import { damageOf, STEP_BYTES } from '../../engine/level/tables/verify.ts';

const SCRUB_BYTES_PER_SECOND = 8 * MIB;
/** Values are verified one by one, so a byte of them costs about as much as this many bytes of a table. */
const VALUE_COST = 4;
/** Every read verifies its values anyway, so a store that has just started leaves its time to its clients. */
const FIRST_VALUES_AFTER_MS = 3_600_000;
/** A starting process answers its probes and signals after it has verified this much. */
const BLOCKING_BYTES_MAX = 2 * MIB;

const corruptDatabase = (directory: string, cause: CorruptionError): EngineOpenError =>
  new EngineOpenError(
    `the database at ${directory} is corrupt: ${cause.message}`,
    'check the disk, move the directory aside, and replace this process with one that has an empty directory',
    cause,
  );

/**
 * Afterwards would be too late: the open may begin a compaction, which gives damaged records fresh checksums.
 * @returns the tables beyond the limit
 * @throws EngineOpenError
 */
export async function verifyBeforeOpen(directory: string, bytesMax: number = Infinity): Promise<Table[]> {
  const tables = await tablesOf(directory);
  let bytes = 0;
  for (const [i, table] of tables.entries()) {
    if (bytes >= bytesMax) {
      return tables.slice(i);
    }
    bytes += table.bytes;
    const damage = await damageOf(table);
    if (damage !== undefined) {
      throw corruptDatabase(directory, new CorruptionError(damage, {}));
    }
  }
  return [];
}

/**
 * Verifies all records of an engine whose reads cannot notice a corrupt key.
 * @throws EngineOpenError
 */
export async function verifyBeforeServing(
  clock: Clock,
  directory: string,
  engine: Pick<Engine, 'verifyRecords'>,
): Promise<void> {
  let bytes = 0;
  try {
    for (const step of engine.verifyRecords?.() ?? []) {
      bytes += step;
      if (bytes >= BLOCKING_BYTES_MAX) {
        bytes = 0;
        await sleep(clock, 0, 'verify-step');
      }
    }
  } catch (error) {
    throw error instanceof CorruptionError ? corruptDatabase(directory, error) : error;
  }
}

export interface ScrubOptions {
  readonly clock: Clock;
  readonly directory: string;
  readonly engine: Pick<Engine, 'verifyBeside' | 'verifyRecords'>;
  /** Verified without waiting for the interval. */
  readonly first: readonly Table[];
  /** From the end of a pass to the start of the next. */
  readonly intervalMs: number;
  readonly signal: AbortSignal;
}

/** Goes on until it finds damage. @throws the reason of the signal */
export async function scrub(options: ScrubOptions): Promise<CorruptionError> {
  const { clock, directory, engine, first, intervalMs, signal } = options;
  const pause = (bytes: number = STEP_BYTES): Promise<void> =>
    sleep(clock, (1000 * bytes) / SCRUB_BYTES_PER_SECOND, 'scrub-step', signal);
  for (let tables = first; ; tables = await tablesOf(directory)) {
    for (const table of tables) {
      await pause();
      const damage = await damageOf(table, pause);
      if (damage !== undefined) {
        signal.throwIfAborted();
        return new CorruptionError(damage, {});
      }
    }
    if (tables === first) {
      await sleep(clock, Math.min(intervalMs, FIRST_VALUES_AFTER_MS), 'scrub', signal);
    }
    try {
      for await (const bytes of engine.verifyBeside?.() ?? []) {
        await pause(VALUE_COST * bytes);
      }
      for (const bytes of engine.verifyRecords?.() ?? []) {
        await pause(VALUE_COST * bytes);
      }
    } catch (error) {
      signal.throwIfAborted();
      if (error instanceof CorruptionError) {
        return error;
      }
      throw error;
    }
    await sleep(clock, intervalMs, 'scrub', signal);
  }
}
