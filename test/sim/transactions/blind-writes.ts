/**
 * Atomic writes without reads, and transactions that only read them. The other workloads cannot have them, because each of their
 * values depends on the previous one. Every key of such a workload gets a neighbor for this purpose, which is in the same region.
 *
 *   TX14  An atomic write takes effect once and on all its keys, or on none. That agrees with what its caller was told.
 */
import type { Actor } from '../../../jepsen-lite/workloads/transactions/actor.ts';
import { BatchError } from '../../../src/client/kv/batch.ts';
import { AppError } from '../../../src/base/app-error.ts';
import { decodeDataValue } from '../../../src/codec/data-value.ts';
import { toText } from '../full-clients.ts';
import { ClientDiedError, type ClientProcess } from '../full-cluster.ts';
import type { Ledger } from '../invariants/txn/ledger.ts';
import { WorldError } from '../world-error.ts';
import { withKnownOutcome } from './sdk-client.ts';

interface Write {
  readonly keys: readonly string[];
  readonly value: string;
  outcome: 'applied' | 'not-applied' | 'unknown';
}

const neighborOf = (key: string): string => `${key}+`;

const someKeys = ({ rng, keys, nearKeys = keys }: Actor): string[] => [
  ...new Set(Array.from({ length: 2 + rng.below(2) }, () => neighborOf(rng.pick(nearKeys)))),
];

function ignoreFailure(error: unknown): void {
  if (!(error instanceof AppError || error instanceof ClientDiedError)) {
    throw error;
  }
}

export class BlindWrites {
  readonly #writes: Write[] = [];

  async write({ braid, core, host, died }: ClientProcess, actor: Actor): Promise<void> {
    const write: Write = { keys: someKeys(actor), value: actor.unique(), outcome: 'unknown' };
    const ops = write.keys.map((key) => ({ type: 'put' as const, key, value: write.value }));
    const send = async (): Promise<void> => {
      await braid.writeMany(ops, { atomic: true }).catch((error: unknown) => {
        write.outcome = error instanceof BatchError ? error.outcome : 'unknown';
        throw error;
      });
      write.outcome = 'applied';
    };
    this.#writes.push(write);
    await Promise.race([withKnownOutcome(host.clock, core.options.timeoutMs, send), died]).catch(ignoreFailure);
  }

  /** TX3 and TX12 judge what it finds. */
  async read({ died }: ClientProcess, actor: Actor): Promise<void> {
    const keys = someKeys(actor);
    await Promise.race([actor.transactor.transact((tx) => tx.getMany(keys)), died]).catch(ignoreFailure);
  }

  /** Call this when no lock is left. */
  judge(ledger: Ledger): void {
    for (const { keys, value, outcome } of this.#writes) {
      const made = keys.flatMap((key) =>
        ledger.of(key).changes.filter(({ stored }) => stored && toText(decodeDataValue(stored)!.value) === value),
      );
      const commits = new Set(made.map(({ by, request }) => by || request));
      const isWhole = made.length === keys.length && commits.size === 1;
      if (made.length === 0 ? outcome === 'applied' : !isWhole || outcome === 'not-applied') {
        throw new WorldError(
          'TX14',
          `the write of ${value} to ${keys.join(', ')} is ${outcome}, and made ${made.length} changes in ${commits.size} commits`,
        );
      }
    }
  }
}
