/**
 * A holder reads a list with a plain get, and writes it back with its token appended, in a transaction that reads nothing. Only
 * the lock keeps these updates apart, so two holders whose guarded writes both succeed lose an element. The simulator runs this too.
 */
import type { Lock } from '../../../src/client/coordination/lock.ts';
import { FENCED } from '../../checker/fencing.ts';
import { text } from '../../perform.ts';
import type { Turn } from '../workload.ts';

export interface Holder extends Pick<Turn, 'rng' | 'db' | 'unique' | 'record'> {
  readonly lockKey: string;
  readonly listKey: string;
  readonly ttlMs: number;
  readonly onAcquired?: (lock: Lock) => void;
  /** Runs between the read and the write. It may pause the client for longer than the TTL. */
  readonly work: () => Promise<void>;
}

const listOf = async ({ db, listKey }: Holder): Promise<string[]> => text(await db.get(listKey))?.split(' ') ?? [];

export const readList = (holder: Holder): ReturnType<Turn['record']> =>
  holder.record({ f: 'read-list', key: holder.listKey }, async () => ({
    f: 'elements',
    elements: await listOf(holder),
  }));

async function acquire({ rng, db, lockKey, ttlMs, unique }: Holder): Promise<Lock | undefined> {
  const options = { ttlMs, timeoutMs: rng.pick([0.2, 2, 2, 2]) * ttlMs };
  try {
    const how = rng.pick(['lock', 'lock', 'tryLock', 'campaign', 'campaign'] as const);
    return await (how === 'campaign' ? db.election(lockKey).campaign(unique(), options) : db[how](lockKey, options));
  } catch (error) {
    // The SDK may be another build, whose errors have other classes.
    if (error instanceof Error && 'outcome' in error) {
      return undefined;
    }
    throw error;
  }
}

export async function appendUnderLock(holder: Holder): Promise<void> {
  const { db, listKey: key, record, unique } = holder;
  await using lock = await acquire(holder);
  if (lock !== undefined) {
    holder.onAcquired?.(lock);
    const element = `${FENCED}${lock.token}:${unique()}`;
    await record({ f: 'append', key, element }, async () => {
      const list = await listOf(holder);
      await holder.work();
      await db.transaction((tx) => tx.put(key, [...list, element].join(' ')), { ifHolding: lock });
      return { f: 'done' };
    });
  }
}
