/** A model of a key with one writer. It derives from the writes which changes a watch must deliver. */
import { deepStrictEqual, ok } from 'node:assert';
import type { Change } from '../../src/index.ts';
import { tsMs } from '../../src/meta/timestamp.ts';

export interface Write {
  /** It is undefined for a delete. */
  readonly value: string | undefined;
  readonly ttlMs: number | undefined;
  /** Only the last write of a key may be unacknowledged. */
  isAcknowledged: boolean;
}

export interface Stored {
  readonly value: string;
  readonly expireAtMs: number | undefined;
}

export interface KeyHistory {
  readonly key: string;
  readonly initial: Stored;
  readonly writes: Write[];
}

function stateAt(stored: Stored | undefined, revision: bigint): 'absent' | 'permanent' | 'expiring' | 'expired' {
  if (stored?.expireAtMs === undefined) {
    return stored === undefined ? 'absent' : 'permanent';
  }
  return stored.expireAtMs <= tsMs(revision) ? 'expired' : 'expiring';
}

/** Checks the changes of one key and returns its final value. It adds the cases that it met to `cases`. */
export function checkChanges(
  { key, initial, writes }: KeyHistory,
  changes: readonly Change<string, string>[],
  cases: Set<string>,
): Stored | undefined {
  let stored: Stored | undefined = initial;
  let next = 0;
  for (const change of changes) {
    const state = stateAt(stored, change.revision);
    const where = `${change.type} of the ${state} key ${key} at revision ${change.revision}`;
    if (change.type === 'delete' && change.cause === 'ttl') {
      ok(state === 'expired', `${where} is reported as an expiry`);
      cases.add('expiry');
      stored = undefined;
      continue;
    }
    // Deleting an absent key is no change.
    while (state === 'absent' && next < writes.length && writes[next]!.value === undefined) {
      next++;
    }
    const write = writes[next++];
    ok(write, `${where} was never sent`);
    const existed = state === 'permanent' || state === 'expiring';
    deepStrictEqual(
      change.type === 'put'
        ? { where, value: change.value, existed: change.existed, hasTtl: change.expiresAt !== undefined }
        : { where, type: change.type },
      write.value === undefined
        ? { where, type: 'delete' }
        : { where, value: write.value, existed, hasTtl: write.ttlMs !== undefined },
    );
    cases.add(`${change.type} ${state}`);
    stored = change.type === 'put' ? { value: change.value, expireAtMs: change.expiresAt } : undefined;
  }
  const lost = writes
    .slice(next)
    .filter(({ value, isAcknowledged }) => isAcknowledged && (value ?? stored) !== undefined);
  deepStrictEqual({ key, lost }, { key, lost: [] });
  return stored;
}
