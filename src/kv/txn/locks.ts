/** Finds the locks of a region, and the timestamp up to which none of them can commit. */
import type { KeyRange } from '../../base/key-range.ts';
import type { AskResolvedTs, Locks, Resolved, ScanLocks } from '../../codec/txn-request.ts';
import { earlierTs } from '../../meta/timestamp.ts';
import { changesValue, type LockInfo } from '../../meta/txn.ts';
import type { RequestHeader } from '../../region/messages.ts';
import { staleCommand } from '../../region/refusal.ts';
import type { MeteredEngine } from '../../storage/metered-engine.ts';
import { memoryOf, type View, withSnapshot } from '../../storage/pages.ts';
import { lockInfoOf, unsettledStates } from '../../storage/versions.ts';
import { NotNowError } from '../stored-value.ts';
import { whenPermitted } from './permit.ts';
import { partInRegion } from './reads.ts';
import type { TxnAccessOptions } from './txn-backend.ts';

type Selection = Omit<ScanLocks, 'type'>;

const keyBytesOf = ({ key, primary, secondaries }: LockInfo): number =>
  secondaries.reduce((sum, { length }) => sum + length, key.length + primary.length);

async function selectLocks(
  engine: MeteredEngine,
  view: Required<View>,
  range: KeyRange,
  { maxTs, limit }: Selection,
): Promise<LockInfo[]> {
  const locks: LockInfo[] = [];
  for await (const page of unsettledStates(view, range)) {
    const before = locks.length;
    for (const { key, state } of page) {
      if (state.lock !== undefined && state.lock.startTs <= maxTs) {
        locks.push(lockInfoOf(key, state.lock));
      }
    }
    await engine.take(locks.slice(before).reduce((sum, lock) => sum + memoryOf(1, keyBytesOf(lock)), 0));
    if (limit > 0 && locks.length >= limit) {
      break;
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
  return whenPermitted(backend, { header, keys: [] }, (region) =>
    withSnapshot(engine, async (view) => {
      const part = partInRegion(wanted.range, region);
      return part === undefined || region.versioning === undefined ? [] : selectLocks(engine, view, part, wanted);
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
  await backend.whenCommitsAnswered?.(header.regionId);
  const locks = await findLocks(options, header, { range, maxTs: ts, limit: 0 });
  const completeTs = locks.filter(changesValue).reduce((least, { startTs }) => earlierTs(least, startTs), ts);
  // The engine may have shown a commit before the applier knew of it, so the revision needs a second read.
  return whenPermitted(backend, { header, keys: [] }, ({ id, versioning }) => {
    const revision = backend.historyTail?.(id)?.newestTs;
    const isVersioned = versioning !== undefined || backend.hasRecentCommit?.(id) === true;
    return revision === undefined
      ? Promise.reject(new NotNowError(staleCommand()))
      : Promise.resolve({ type: 'resolved', ts: completeTs, revision, isVersioned } as const);
  });
}
