/** TX9: a watch gets each committed change once with its timestamp, and none at or below a timestamp that was resolved before. */
import { FULL_RANGE, rangeContains } from '../../../src/base/key-range.ts';
import type { Braid } from '../../../src/client/kv/kv.ts';
import type { Watch } from '../../../src/client/watch/typed-watch.ts';
import { decodeDataValue } from '../../../src/codec/data-value.ts';
import { toBytes, toText } from '../full-clients.ts';
import type { Ledger } from '../invariants/txn/ledger.ts';
import { WorldError } from '../world-error.ts';

interface Seen {
  readonly value: string | undefined;
  readonly commitTs: bigint | undefined;
}

export class ResolvedWatch {
  readonly ready: Promise<void>;
  readonly #seen = new Map<string, Seen[]>();
  readonly #count: (check: string) => void;
  readonly #ended: Promise<void>;
  #resolvedTs = 0n;
  #untilTs: bigint | undefined;

  constructor(db: Braid, count: (check: string) => void) {
    const watch = db.watch(FULL_RANGE, { resolved: true });
    this.#count = count;
    this.ready = watch.ready;
    this.#ended = this.#follow(watch);
    this.#ended.catch(() => undefined);
  }

  async #follow(watch: Watch<Uint8Array, Uint8Array>): Promise<void> {
    for await (const event of watch.events()) {
      if (event.type === 'progress' || event.type === 'synced') {
        const { resolvedTs = 0n } = event;
        if (resolvedTs < this.#resolvedTs) {
          throw new WorldError('TX9', `the resolved timestamp goes back from ${this.#resolvedTs} to ${resolvedTs}`);
        }
        this.#resolvedTs = resolvedTs;
        this.#count('resolved timestamps');
        if (this.#untilTs !== undefined && resolvedTs >= this.#untilTs) {
          return;
        }
        continue;
      }
      const { commitTs } = event;
      if (commitTs !== undefined && commitTs <= this.#resolvedTs) {
        throw new WorldError(
          'TX9',
          `${toText(event.key)} changes at ${commitTs} after ${this.#resolvedTs} was resolved`,
        );
      }
      const keys =
        event.type === 'deleteRange'
          ? [...this.#seen]
              .filter(([key, all]) => rangeContains(event.range, toBytes(key)) && all.at(-1)?.value !== undefined)
              .map(([key]) => key)
          : [toText(event.key)];
      const value = event.type === 'put' ? toText(event.value) : undefined;
      keys.forEach((key) => this.#seen.set(key, [...(this.#seen.get(key) ?? []), { value, commitTs }]));
    }
  }

  /** Waits until everything so far is resolved, and compares it with the ledger. */
  async finish(ledger: Ledger): Promise<void> {
    this.#untilTs = ledger.issuedTs;
    await this.#ended;
    for (const { key, changes, oldValues } of ledger.keys.values()) {
      const seen = this.#seen.get(key) ?? [];
      // The deletion of an absent key is not recorded.
      const made = changes.filter(({ stored }, i) => (stored ?? changes[i - 1]?.stored) !== undefined);
      const due = made.filter(({ ts }, i) => i < seen.length || (ts ?? 0n) <= this.#resolvedTs);
      const show = ({ value, commitTs }: Seen, i: number): string =>
        oldValues.has(made[i]?.ts ?? 0n) ? `${value} at ${commitTs}` : `${value}`;
      const expected = due.map(({ stored, ts }, i) =>
        show({ value: stored && toText(decodeDataValue(stored)!.value), commitTs: ts }, i),
      );
      if (seen.map(show).join() !== expected.join()) {
        throw new WorldError(
          'TX9',
          `the watch got [${seen.map(show).join('; ')}] for ${key}, but not [${expected.join('; ')}]`,
        );
      }
      this.#count('watched keys');
    }
  }
}
