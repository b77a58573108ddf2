/** Finds the locks of a region, and the timestamp up to which none of them can commit. */
import { toLatin1 } from '../../base/bytes.ts';
import { type KeyRange, rangeContains } from '../../base/key-range.ts';
import type { AskResolvedTs, Locks, Resolved, ScanLocks } from '../../codec/txn-request.ts';
import { earlierTs } from '../../meta/timestamp.ts';
import { changesValue, type LockInfo } from '../../meta/txn.ts';
import type { RequestHeader } from '../../region/messages.ts';
import { staleCommand } from '../../region/refusal.ts';
import type { LockIndex } from '../../region/txn/lock-index.ts';
import { type View, withSnapshot } from '../../storage/pages.ts';
import { lockInfoOf, readStates, scanStates } from '../../storage/versions.ts';
import { NotNowError } from '../stored-value.ts';
import { whenPermitted } from './permit.ts';
import { partInRegion } from './reads.ts';
import type { TxnAccessOptions } from './txn-backend.ts';

const KEYS_PER_READ = 256;

type Selection = Omit<ScanLocks, 'type'>;

const isFull = (locks: readonly LockInfo[], { limit }: Selection): boolean => limit > 0 && locks.length >= limit;

/** A scan of the whole region completes the index. */
async function scan(
  view: Required<View>,
  range: KeyRange,
  wanted: Selection,
  index: LockIndex | undefined,
): Promise<LockInfo[]> {
  const locks: LockInfo[] = [];
  for await (const page of scanStates(view, range)) {
    for (const { key, state } of page) {
      if (state.lock !== undefined) {
        index?.note([toLatin1(key)]);
        if (state.lock.startTs <= wanted.maxTs && rangeContains(wanted.range, key)) {
          locks.push(lockInfoOf(key, state.lock));
        }
      }
    }
    if (isFull(locks, wanted)) {
      return locks;
    }
  }
  if (index !== undefined) {
    index.isComplete = true;
  }
  return locks;
}

async function readIndexed(
  view: Required<View>,
  wanted: Selection,
  index: LockIndex,
  notes: number,
): Promise<LockInfo[]> {
  const locks: LockInfo[] = [];
  const all = index.keys.filter((key) => rangeContains(wanted.range, key));
  for (let at = 0; at < all.length; at += KEYS_PER_READ) {
    const keys = all.slice(at, at + KEYS_PER_READ);
    const states = await readStates(view.engine, keys, view.snapshot);
    for (const [i, key] of keys.entries()) {
      const lock = states[i]?.lock;
      if (lock === undefined) {
        index.forget(toLatin1(key), notes);
      } else if (lock.startTs <= wanted.maxTs) {
        locks.push(lockInfoOf(key, lock));
      }
    }
  }
  return locks;
}

/** The read waits for every command that was queued before it. */
export function findLocks(
  { backend, engine }: TxnAccessOptions,
  header: RequestHeader,
  wanted: Selection,
): Promise<LockInfo[]> {
  // A caller with a limit reads page by page, and each page must not scan the whole region.
  const indexOf = (): LockIndex | undefined =>
    wanted.limit === 0 ? backend.lockIndexOf?.(header.regionId) : undefined;
  const before = indexOf();
  const notes = before?.notes ?? 0;
  return whenPermitted(backend, { header, keys: [] }, (region) =>
    withSnapshot(engine, async (view) => {
      const part = partInRegion(wanted.range, region);
      const index = indexOf() === before ? before : undefined;
      if (part === undefined || region.versioning === undefined) {
        return [];
      }
      return index?.isComplete === true
        ? readIndexed(view, wanted, index, notes)
        : scan(view, index === undefined ? part : region.range, wanted, index);
    }),
  );
}

export async function scanLocks(options: TxnAccessOptions, header: RequestHeader, request: ScanLocks): Promise<Locks> {
  const locks = (await findLocks(options, header, request)).slice(0, request.limit || undefined).map((lock) => {
    const waiters = options.backend.locks.waitersOf(lock.key);
    return waiters === 0 ? lock : { ...lock, waiters };
  });
  return { type: 'locks', locks };
}

/** A transaction that has not prewritten its keys here yet takes its commit timestamp later, so only prewritten locks count. */
export async function resolvedTs(
  options: TxnAccessOptions,
  header: RequestHeader,
  { range, ts }: AskResolvedTs,
): Promise<Resolved> {
  const { backend } = options;
  const locks = await findLocks(options, header, { range, maxTs: ts, limit: 0 });
  const completeTs = locks.filter(changesValue).reduce((least, { startTs }) => earlierTs(least, startTs), ts);
  // The engine may have shown a commit before the applier knew of it, so the revision needs a second read.
  return whenPermitted(backend, { header, keys: [] }, ({ id, versioning }) => {
    const revision = backend.historyTail?.(id)?.newestTs;
    return revision === undefined
      ? Promise.reject(new NotNowError(staleCommand()))
      : Promise.resolve({ type: 'resolved', ts: completeTs, revision, isVersioned: versioning !== undefined } as const);
  });
}
