/**
 * Everything that has happened to keys and transactions, of which nothing is ever collected. It checks TX1, TX4, TX6 and TX8 as
 * the committed entries take effect, whatever rule has led to an effect.
 */
import { type KeyRange, rangeContains } from '../../../../src/base/key-range.ts';
import { type KeyState, NO_STATE, type OldValue } from '../../../../src/codec/txn-records.ts';
import { type Tally, violated } from '../observed.ts';
import { later } from './versioning.ts';

export const ROLLED_BACK = 0n;

export interface Change {
  /** A plain write to a key that is not versioned has none until the key becomes versioned. It then gets that `sinceTs`. */
  ts: bigint | undefined;
  /** The start timestamp of its transaction, or 0 for a plain write. */
  readonly by: bigint;
  readonly stored: Uint8Array | undefined;
  /** Numbers the requests of all regions in the order in which their entries were committed. */
  readonly request: number;
  readonly revision: bigint;
  /** The timestamp of its request. A region that has merged with a plain one has it also for keys that are not versioned. */
  readonly requestTs: bigint | undefined;
  /** Its request is the commit of a transaction that took no timestamps. */
  readonly isOneRegion: boolean;
}

/** `step` tells when a record was written, so that the records of a lagging replica can be reconstructed. */
export class KeyHistory {
  readonly key: string;
  readonly bytes: Uint8Array;
  readonly states: { readonly step: number; readonly state: KeyState }[] = [];
  readonly outcomes: Map<bigint, { readonly step: number; readonly commitTs: bigint; readonly isDeferred: boolean }> =
    new Map();
  readonly oldValues: Map<bigint, OldValue & { readonly step: number; readonly isDropped: boolean }> = new Map();
  readonly changes: Change[] = [];
  /** The highest safe point that the key had in an earlier period of versioning. */
  safePoint = 0n;
  /** The number of the last request before the region wound down, and thereby gave up the key's old values. */
  woundDownAfter = 0;
  /** The last transaction whose prewrite has added to the value of a later timestamp than its start, and that timestamp. */
  addition: { readonly by: bigint; readonly overTs: bigint } | undefined;

  constructor(key: string) {
    this.key = key;
    this.bytes = Buffer.from(key, 'latin1');
  }

  get state(): KeyState {
    return this.states.at(-1)?.state ?? NO_STATE;
  }

  get stored(): Uint8Array | undefined {
    return this.changes.at(-1)?.stored;
  }
}

export class Ledger {
  readonly keys: Map<string, KeyHistory> = new Map();
  /** The commit timestamp or `ROLLED_BACK`, by start timestamp. */
  readonly outcomes: Map<bigint, bigint> = new Map();
  /** Counts the changes of records. */
  step = 0;
  /** The number of the newest request. */
  request = 0;
  /** What the entry that is being executed says. */
  dropsOldValues = false;
  defersOutcomes = false;
  unreadThroughTs = 0n;
  /** The highest timestamp that PD has given out. */
  issuedTs = 0n;
  /** Returns the cluster time of a timestamp by PD's newest timeline. */
  timeOf: (ts: bigint) => number = (ts) => Number(ts / 262_144n);
  #outcomeSafePoint = 0n;
  readonly #tally: Tally;

  constructor(tally: Tally) {
    this.#tally = tally;
  }

  of(key: string): KeyHistory {
    let history = this.keys.get(key);
    if (history === undefined) {
      history = new KeyHistory(key);
      this.keys.set(key, history);
    }
    return history;
  }

  within(range: KeyRange): KeyHistory[] {
    return [...this.keys.values()].filter(({ bytes }) => rangeContains(range, bytes));
  }

  setState(history: KeyHistory, state: KeyState): void {
    this.#checkLock(history.key, state);
    history.states.push({ step: ++this.step, state });
  }

  /** Some region has adopted this outcome safe point. */
  onOutcomeSafePoint(ts: bigint): void {
    this.#outcomeSafePoint = later(this.#outcomeSafePoint, ts);
    this.keys.forEach(({ key, state }) => this.#checkLock(key, state));
  }

  #checkLock(key: string, { lock }: KeyState): void {
    if (lock !== undefined && lock.startTs < this.#outcomeSafePoint) {
      violated('TX8', `${key} is locked by ${lock.startTs}, below the outcome safe point ${this.#outcomeSafePoint}`);
    }
  }

  setOutcome(history: KeyHistory, startTs: bigint, commitTs: bigint): void {
    const known = this.outcomes.get(startTs);
    if (known !== undefined && known !== commitTs) {
      violated(
        'TX1',
        `transaction ${startTs} ${showOutcome(known)}, and on ${history.key} it ${showOutcome(commitTs)}`,
      );
    }
    if (history.outcomes.has(startTs)) {
      if (commitTs !== ROLLED_BACK) {
        violated('TX1', `transaction ${startTs} is applied to ${history.key} a second time`);
      }
      return;
    }
    if (known === undefined) {
      this.#tally.add(commitTs === ROLLED_BACK ? 'transactions rolled back' : 'transactions committed');
    }
    this.outcomes.set(startTs, commitTs);
    history.outcomes.set(startTs, { step: ++this.step, commitTs, isDeferred: this.defersOutcomes });
  }

  /** Call this before the data changes at a timestamp. It keeps the old value and removes the lock. */
  beforeChange(history: KeyHistory, ts: bigint, by: bigint): void {
    const { key, state, stored } = history;
    const previousTs = history.changes.at(-1)?.ts ?? 0n;
    if (ts > this.issuedTs) {
      violated('TX6', `${key} changes at ${ts}, but PD has only reached ${this.issuedTs}, so a later read may miss it`);
    }
    const isSameRequest = by === 0n && ts === state.changedTs;
    if (ts <= previousTs && !isSameRequest) {
      violated('TX4', `${key} changes at ${ts} after a change at ${previousTs}`);
    }
    const readTs = history.addition?.by === by ? history.addition.overTs : (state.lock?.forUpdateTs ?? by);
    if (by !== 0n && previousTs > readTs) {
      violated('TX4', `transaction ${by} writes ${key} at ${ts} over a change at ${previousTs}`);
    }
    if (!isSameRequest) {
      const isDropped = by === 0n ? this.dropsOldValues : ts <= this.unreadThroughTs;
      this.#tally.add('old values dropped', Number(isDropped));
      if (by !== 0n) {
        this.#tally.add(`old values that commits with timestamps ${isDropped ? 'dropped' : 'kept'}`);
      }
      history.oldValues.set(ts, { step: ++this.step, changedTs: state.changedTs, stored, isDropped });
    }
    this.setState(history, { changedTs: ts, touchedTs: ts, touchedBy: by, lock: undefined });
  }
}

export const showOutcome = (commitTs: bigint | undefined): string =>
  commitTs === undefined ? 'has no outcome' : commitTs === ROLLED_BACK ? 'is rolled back' : `commits at ${commitTs}`;
