/**
 * TX12: every run of a transaction's function sees one state that the keys have had together, also if the run is discarded.
 * Without timestamps that is the state after some request of the logs. With timestamps it is the state at some timestamp.
 */
import { decodeDataValue } from '../../../../src/codec/data-value.ts';
import { textOf, violated } from '../observed.ts';
import type { Change, Ledger } from './ledger.ts';

export interface KeyRead {
  readonly key: string;
  /** Null means that the key was absent, and true that it had some value. */
  readonly found: string | null | true;
}

function fits({ found }: KeyRead, change: Change | undefined): boolean {
  const value = change?.stored && decodeDataValue(change.stored)?.value;
  return found === true ? value !== undefined : found === (value === undefined ? null : textOf(value));
}

/** Call this when no lock is left. The values must have no TTL. */
export function checkOneState(ledger: Ledger, attempt: string, reads: readonly KeyRead[]): void {
  const changesOf = ({ key }: KeyRead): readonly Change[] => ledger.of(key).changes;
  const all = reads.flatMap(changesOf);
  const explains = (isIncluded: (change: Change) => boolean): boolean => {
    if (!reads.every((read) => fits(read, changesOf(read).findLast(isIncluded)))) {
      return false;
    }
    // A commit in two phases takes several requests, between which there is no state that a transaction may see.
    const begun = new Set(all.filter(isIncluded).map(({ by }) => by));
    return all.every((change) => change.by === 0n || isIncluded(change) || !begun.has(change.by));
  };
  const isConsistent =
    explains(() => false) ||
    all.some((last) => explains(({ request }) => request <= last.request)) ||
    all.some((last) => explains(({ ts }) => ts !== undefined && last.ts !== undefined && ts <= last.ts));
  if (!isConsistent) {
    const seen = reads.map(({ key, found }) => `${found === true ? 'a value' : JSON.stringify(found)} in ${key}`);
    violated('TX12', `${attempt} found ${seen.join(', ')}, and these keys never had that state together`);
  }
}
