/**
 * TX2, TX3 and TX4 for what stores and clients have said. A read is wrong if a change appears below its timestamp at any later
 * time, so answers are collected and judged against the final history.
 */
import { type KeyRange, rangeContains } from '../../../../src/base/key-range.ts';
import { decodeDataValue } from '../../../../src/codec/data-value.ts';
import type { EntriesAt, GetAt, ScanAt, TxnRequest, TxnResponse } from '../../../../src/codec/txn-request.ts';
import { LATEST_TS } from '../../../../src/meta/txn.ts';
import { type Tally, textOf, violated } from '../observed.ts';
import { type KeyHistory, type Ledger, ROLLED_BACK, showOutcome } from './ledger.ts';

export class TxnAnswers {
  readonly #ledger: Ledger;
  readonly #tally: Tally;
  readonly #checks: (() => void)[] = [];

  constructor(ledger: Ledger, tally: Tally) {
    this.#ledger = ledger;
    this.#tally = tally;
  }

  /** @param isStrict whether the store has refused timestamps from before the keys were versioned */
  onAnswer(request: TxnRequest, response: TxnResponse, isStrict: boolean): void {
    if (response.type === 'failed') {
      this.#tally.add('deadlocks', Number(response.errors[0]?.type === 'deadlock'));
      return;
    }
    if (response.type === 'status' && (response.action === 'expired-unlock' || response.action === 'absent-ignored')) {
      return;
    }
    if (request.type === 'get' || request.type === 'scan') {
      if (isStrict && request.ts !== LATEST_TS && (request.isolation ?? 'snapshot') === 'snapshot') {
        this.#checks.push(() => this.#checkRead(request, response as EntriesAt));
      }
    } else if (request.type === 'validate') {
      this.#checks.push(() => this.#checkUnchanged(request.startTs, request.keys, request.ranges, request.readTs));
    } else if (request.type === 'prewrite' && response.type === 'prewritten' && response.onePhaseCommitTs !== 0n) {
      this.claim('a one-phase commit', request.startTs, response.onePhaseCommitTs);
      this.#checks.push(() => this.#checkUnchanged(request.startTs, request.reads, request.readRanges ?? []));
    } else if (request.type === 'commit' || request.type === 'rollback') {
      // A commit whose timestamp was too low succeeds if it arrives again after its successor, so it does not tell the timestamp.
      this.claim(`a ${request.type}`, request.startTs, request.type === 'commit' ? 'some' : ROLLED_BACK);
    } else if (
      response.type === 'status' ? !response.lock : response.type === 'secondaries' && response.locks.length === 0
    ) {
      const { commitTs } = response as { readonly commitTs: bigint };
      this.claim(`a ${request.type}`, (request as { readonly startTs: bigint }).startTs, commitTs);
    }
  }

  /** Somebody was told that a transaction has committed, at this or at `some` timestamp, or that it never will. */
  claim(source: string, startTs: bigint, commitTs: bigint | 'some'): void {
    this.#checks.push(() => {
      const outcome = this.#ledger.outcomes.get(startTs);
      const actual = outcome ?? ROLLED_BACK;
      if (commitTs === 'some' ? actual === ROLLED_BACK : actual !== commitTs) {
        const said = commitTs === 'some' ? 'commits' : showOutcome(commitTs);
        violated('TX2', `${source} said that transaction ${startTs} ${said}, but it ${showOutcome(outcome)}`);
      }
      this.#tally.add('outcomes told');
    });
  }

  #keysOf(keys: readonly Uint8Array[], ranges: readonly KeyRange[]): KeyHistory[] {
    return [
      ...keys.map((key) => this.#ledger.of(textOf(key))),
      ...ranges.flatMap((range) => this.#ledger.within(range)),
    ];
  }

  #checkRead(request: GetAt | ScanAt, { entries, rest }: EntriesAt): void {
    const { ts } = request;
    const byKey = new Map(entries.map((entry) => [textOf(entry.key), entry]));
    const asked = request.type === 'get' ? this.#keysOf(request.keys, []) : this.#keysOf([], [request.range]);
    for (const { key, bytes, changes } of asked) {
      const entry = byKey.get(key);
      if (entry?.error !== undefined || (rest !== undefined && rangeContains(rest, bytes))) {
        continue;
      }
      const change = changes.findLast((one) => one.ts !== undefined && one.ts <= ts);
      const value = change?.stored === undefined ? undefined : decodeDataValue(change.stored);
      const isLive = value !== undefined && (value.expireAtMs === 0 || value.expireAtMs > this.#ledger.timeOf(ts));
      const show = (bytes: Uint8Array | undefined): string =>
        bytes === undefined
          ? 'nothing'
          : request.type === 'scan' && request.keysOnly
            ? 'a value'
            : `"${textOf(bytes)}"`;
      const [found, expected] = [show(entry?.found.value), show(isLive ? value.value : undefined)];
      if (found !== expected) {
        violated(
          'TX3',
          `a ${request.type} at ${ts} found ${found} in ${key}, which holds ${expected} since ${change?.ts ?? 0}`,
        );
      }
      this.#tally.add('reads at a timestamp');
      this.#tally.add('reads of old values', Number(change !== changes.at(-1)));
    }
  }

  #checkUnchanged(startTs: bigint, keys: readonly Uint8Array[], ranges: readonly KeyRange[], readTs = startTs): void {
    const commitTs = this.#ledger.outcomes.get(startTs) ?? ROLLED_BACK;
    for (const { key, changes } of commitTs === ROLLED_BACK ? [] : this.#keysOf(keys, ranges)) {
      const between = changes.find(({ ts, by }) => by !== startTs && ts !== undefined && ts > readTs && ts < commitTs);
      if (between !== undefined) {
        violated(
          'TX4',
          `transaction ${startTs} read ${key} and commits at ${commitTs}, but the key changed at ${between.ts}`,
        );
      }
      this.#tally.add('validated keys');
    }
  }

  /** Call this when no lock is left. */
  judge(): void {
    this.#checks.splice(0).forEach((check) => check());
  }
}
