/**
 * Plain reads in a versioned region. They never pass a lock for a put or a delete, because its transaction may already have been
 * acknowledged. A read that meets such a lock takes a timestamp and continues as a read at that timestamp. It then waits only
 * for older transactions, so a stream of new ones cannot starve it.
 */
import type { KeyRange } from '../../base/key-range.ts';
import type { KeyState, OldValue } from '../../codec/txn-records.ts';
import type { Clock, TimerId } from '../../env/clock.ts';
import type { Region } from '../../meta/region.ts';
import { laterTs } from '../../meta/timestamp.ts';
import { changesValue, LATEST_TS, type LockInfo } from '../../meta/txn.ts';
import { sinceTsAt, type Versioning } from '../../meta/versioning.ts';
import type { RequestHeader } from '../../region/messages.ts';
import { serverIsBusy, staleCommand } from '../../region/refusal.ts';
import { describeLock, holdUntilMs } from '../../region/txn/lock-waits.ts';
import { bytesOfValues, type View, withSnapshot } from '../../storage/pages.ts';
import type { ValuePage } from '../../storage/values.ts';
import {
  lockInfoOf,
  type PageShape,
  rangeAfter,
  readOldValue,
  readRows,
  type Row,
  scanRows,
  unsettledStates,
} from '../../storage/versions.ts';
import type { MeteredEngine } from '../../storage/metered-engine.ts';
import { NotNowError } from '../stored-value.ts';
import { type Permit, whenPermitted } from './permit.ts';
import { RowGroups } from './row-groups.ts';
import type { TxnStore } from './txn-backend.ts';

export interface PlainReadOptions {
  readonly clock: Clock;
  readonly backend: TxnStore;
}

type Stored = Uint8Array | undefined;

/** Old values are kept for this long after a read has missed one. A scan may need them for longer than a get. */
const CLAIM_MS = { get: 2_000, scan: 30_000 } as const;

/** A repeated read takes a new timestamp and waits for newer locks, so a read must be held for longer than busy transactions last. */
const READ_HOLD_MS = 10_000;
/**
 * The commit that a read waits for drops the value that the read needs, unless that value is claimed. Repeating a short wait is
 * cheaper than keeping old values, so a read claims them only after this time.
 */
const CLAIM_AFTER_MS = 100;
const SKIPPED_KEYS_MAX = 1024;

/** The value was dropped or collected, or the region has left this store after the read was allowed. */
export class MissingValueError extends NotNowError {
  readonly readableTs: bigint;

  constructor(readableTs: bigint) {
    super(staleCommand());
    this.readableTs = readableTs;
  }
}

/** Returns whether the lock's transaction may commit a change of the key at or before the timestamp. */
export const mayCommitBy = ({ lock }: KeyState, ts: bigint): boolean =>
  lock !== undefined && changesValue(lock) && lock.startTs <= ts && lock.minCommitTs <= ts;

/**
 * Returns the data record that a key had at a timestamp. Writes from before the key was versioned are visible at every timestamp.
 * Old values never change, so they may be read at a later moment than the row.
 * @throws MissingValueError
 */
export function versionAt(
  view: View,
  versioning: Versioning | undefined,
  row: Row,
  ts: bigint,
): OldValue | Promise<OldValue> {
  const { key, state, stored } = row;
  const sinceTs = versioning === undefined ? 0n : sinceTsAt(versioning, key);
  const atTs = laterTs(ts, sinceTs);
  return state.changedTs <= atTs || sinceTs === 0n
    ? { changedTs: state.changedTs, stored }
    : readOldValue(view, key, atTs).then((old) => old ?? Promise.reject(new MissingValueError(state.changedTs)));
}

export async function hasLock(view: Required<View>, range: KeyRange): Promise<boolean> {
  for await (const page of unsettledStates(view, range)) {
    if (page.some(({ state }) => mayCommitBy(state, LATEST_TS))) {
      return true;
    }
  }
  return false;
}

export class PlainReads {
  readonly #options: PlainReadOptions;
  readonly #engine: MeteredEngine;

  constructor(options: PlainReadOptions, engine: MeteredEngine) {
    this.#options = options;
    this.#engine = engine;
  }

  /** Returns the data records of the keys. Without a timestamp, call this in the turn in which the region has allowed the read. */
  async get(header: RequestHeader, keys: readonly Uint8Array[], atTs?: bigint): Promise<readonly Stored[]> {
    const rows = atTs === undefined ? await readRows(this.#engine, keys) : undefined;
    if (rows?.some(({ state }) => mayCommitBy(state, LATEST_TS)) === false) {
      return rows.map(({ stored }) => stored);
    }
    const ts = atTs ?? (await this.timestamp());
    return this.#readAt({ header, keys, isPointRead: true }, async (region) =>
      this.#versionsOf({ engine: this.#engine }, region, await readRows(this.#engine, keys), ts),
    );
  }

  /**
   * Returns one page of keys and data records at a timestamp. Keys that did not exist then are skipped within one snapshot. With a
   * new snapshot for each step, a scan would follow steady inserts for as long as they last.
   */
  page(header: RequestHeader, range: KeyRange, shape: PageShape, ts: bigint): Promise<ValuePage> {
    const engine = this.#engine;
    return this.#readAt({ header, keys: [] }, (region) =>
      withSnapshot(engine, async (view) => {
        const { heldBytes } = engine;
        let skipped: ValuePage | undefined;
        for (let rest = range, { limit } = shape; ; limit = Math.min(2 * limit, SKIPPED_KEYS_MAX)) {
          const page = await this.#pageIn(view, region, rest, { ...shape, limit }, ts);
          if ('locks' in page) {
            // The lock may lie beyond what the caller wants, so only its next page waits.
            return skipped ?? page;
          }
          const after = page.last && rangeAfter(rest, page.last, shape.reverse);
          if (page.entries.length > 0 || after === undefined) {
            return page;
          }
          [skipped, rest] = [page, after];
          engine.release(engine.heldBytes - heldBytes);
        }
      }),
    );
  }

  async #pageIn(
    view: Required<View>,
    region: Region,
    range: KeyRange,
    shape: PageShape,
    ts: bigint,
  ): Promise<ValuePage | Blocked> {
    const page = await scanRows(view, range, shape, ts);
    const versions = await this.#versionsOf(view, region, page.rows.slice(0, shape.limit), ts, shape.maxBytes);
    if ('locks' in versions) {
      return versions;
    }
    const rows = page.rows.slice(0, versions.length);
    const isCut = page.rest !== undefined || rows.length < page.rows.length;
    return {
      entries: rows.flatMap(({ key }, i) => (versions[i] === undefined ? [] : [[key, versions[i]] as const])),
      last: isCut ? rows.at(-1)?.key : undefined,
    };
  }

  async timestamp(): Promise<bigint> {
    try {
      return await this.#options.backend.txn.timestamps(1);
    } catch (cause) {
      const reason = cause instanceof Error ? cause.message : String(cause);
      throw new NotNowError(serverIsBusy(`the read has met a lock, and needs a timestamp from PD: ${reason}`));
    }
  }

  /** It stops after the rows whose values reach `maxBytes`. */
  async #versionsOf(
    view: View,
    { versioning }: Region,
    rows: readonly Row[],
    ts: bigint,
    maxBytes: number = Infinity,
  ): Promise<Stored[] | Blocked> {
    if (versioning !== undefined && ts < versioning.safePoint) {
      throw new MissingValueError(versioning.safePoint);
    }
    const locks = rows.flatMap(({ key, state }) =>
      state.lock !== undefined && mayCommitBy(state, ts) ? [lockInfoOf(key, state.lock)] : [],
    );
    if (locks.length > 0) {
      return { locks };
    }
    const versions: Stored[] = [];
    for (let bytes = 0, groups = new RowGroups(rows, ts); !groups.isDone && bytes < maxBytes;) {
      const group = await Promise.all(
        groups.next(Infinity, bytes).map(async (row) => (await versionAt(view, versioning, row, ts)).stored),
      );
      group.forEach((stored) => versions.push(stored));
      bytes += bytesOfValues(group);
    }
    return versions;
  }

  async #readAt<T extends object>(permit: Permit, read: (region: Region) => Promise<T | Blocked>): Promise<T> {
    const { backend, clock } = this.#options;
    const sinceMs = clock.monoMs();
    const { heldBytes } = this.#engine;
    let timer: TimerId | undefined;
    try {
      for (;;) {
        const result = await whenPermitted(backend, permit, read).catch((error: unknown) => {
          if (error instanceof MissingValueError) {
            // The client repeats the read, which must not meet the same fate.
            backend.txn.claimOldValues(permit.isPointRead === true ? CLAIM_MS.get : CLAIM_MS.scan);
          }
          throw error;
        });
        if (!('locks' in result)) {
          return result;
        }
        this.#engine.release(this.#engine.heldBytes - heldBytes);
        timer ??= clock.setTimer(CLAIM_AFTER_MS, () => backend.txn.claimOldValues(READ_HOLD_MS), 'read-claim');
        if (!(await backend.locks.wait(result.locks, sinceMs, holdUntilMs(permit.header, sinceMs, READ_HOLD_MS)))) {
          throw new NotNowError(serverIsBusy(describeLock(result.locks[0] as LockInfo)));
        }
      }
    } finally {
      if (timer !== undefined) {
        clock.clearTimer(timer);
      }
    }
  }
}

interface Blocked {
  readonly locks: readonly LockInfo[];
}
