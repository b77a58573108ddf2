/** The pessimistic locks of one transaction of `tikv-client.ts`. It takes them in a random order, so that deadlocks happen. */
import type { CallLimits } from '../../../src/client/core/call.ts';
import type { TxnCalls } from '../../../src/client/txn/calls.ts';
import type { Guard } from '../../../src/codec/txn-command.ts';
import type { Rng } from '../../../src/env/rng.ts';
import { laterTs, tsMs } from '../../../src/meta/timestamp.ts';
import type { KeyError } from '../../../src/meta/txn.ts';
import { toBytes, toText } from '../full-clients.ts';

const CONFLICTS_MAX = 4;

export interface LockingHost {
  readonly calls: TxnCalls;
  readonly rng: Rng;
  readonly startTs: bigint;
  limits(): CallLimits;
  now(): Promise<bigint>;
  /** Repeats `ask` until it reports no lock, and throws any other error. */
  pastLocks(ask: () => Promise<readonly KeyError[]>): Promise<void>;
}

export class PessimisticLocks {
  readonly held: Map<string, { readonly value: string | null; readonly forUpdateTs: bigint }> = new Map();
  primary: string | undefined;
  forUpdateTs: bigint;
  readonly #host: LockingHost;

  constructor(host: LockingHost) {
    this.#host = host;
    this.forUpdateTs = host.startTs;
  }

  /** @param readsLatest if false, the transaction has read its snapshot, so any later commit is a conflict */
  async take(keys: readonly string[], readsLatest: boolean): Promise<void> {
    const { rng } = this.#host;
    const isFirst = this.primary === undefined;
    for (const left = [...new Set(keys)].filter((key) => !this.held.has(key)); left.length > 0;) {
      await this.#takeOne(left.splice(rng.below(left.length), 1)[0]!, readsLatest);
    }
    if (isFirst && readsLatest && this.held.size > 1 && rng.chance(0.2)) {
      // A statement is run again with another primary, while locks that name the former one are still there.
      await this.release([this.primary!]);
      this.held.clear();
      this.primary = undefined;
      await this.take(keys, true);
    }
  }

  #takeOne(key: string, readsLatest: boolean): Promise<void> {
    const host = this.#host;
    const { calls, rng, startTs } = host;
    const primary = toBytes((this.primary ??= key));
    const ask = async (conflicts: number): Promise<readonly KeyError[]> => {
      const now = await host.now();
      const forUpdateTs = (this.forUpdateTs = readsLatest ? now : startTs);
      const answer = await calls.send(
        {
          type: 'pessimistic-lock',
          startTs,
          forUpdateTs,
          primary,
          keys: [toBytes(key)],
          absentKeys: [],
          lockTtlMs: tsMs(now) - tsMs(startTs) + rng.pick([0, 150, 400, 400]),
          minCommitTs: forUpdateTs + 1n,
          returnsValues: true,
          skipsAbsent: false,
          isForced: readsLatest && rng.chance(0.4),
        },
        host.limits(),
        { lockWaitMs: rng.pick([0, 60, 200]) },
      );
      if (answer.type === 'failed') {
        const mayRetry = readsLatest && answer.errors[0]?.type === 'conflict' && conflicts < CONFLICTS_MAX;
        return mayRetry ? ask(conflicts + 1) : answer.errors;
      }
      const { value, conflictTs } = answer.keys[0]!;
      this.forUpdateTs = laterTs(forUpdateTs, conflictTs);
      this.held.set(key, { value: value === undefined ? null : toText(value), forUpdateTs: this.forUpdateTs });
      return [];
    };
    return host.pastLocks(() => ask(0));
  }

  guardOf(key: string): Guard {
    const lock = this.held.get(key);
    return { type: lock === undefined ? 'unchanged' : 'locked', forUpdateTs: lock?.forUpdateTs ?? 0n };
  }

  release(released: readonly string[] = [...this.held.keys()]): Promise<unknown> {
    const { calls, startTs } = this.#host;
    const { forUpdateTs } = this;
    return calls.sendForKeys(
      released.toSorted().map(toBytes),
      (keys) => ({ type: 'pessimistic-rollback', startTs, forUpdateTs, keys }),
      this.#host.limits(),
    );
  }
}
