/**
 * Invariant S1 for workloads whose writes are not plain operations of a history, such as transactions, locks and restores. The
 * committed log supplies the writes. A write counts from its commit, which is no later than its acknowledgement, and the writes of
 * a transaction count from its first commit or acknowledgement, even if their keys stay locked.
 */
import { findStaleRead, type KeyWrite, type StaleRead } from '../../jepsen-lite/checker/staleness.ts';
import { decodeDataValue } from '../../src/codec/data-value.ts';
import type { FullWorld } from './full-world.ts';
import { keepReading } from './stale-readers.ts';
import { WorldError } from './world-error.ts';
import { revisionMs } from '../../src/meta/revision.ts';

/** These histories last only seconds, so the reader neither pauses for long nor waits for a fault to end. */
const PACE = { pauseMs: 40, timeoutMs: 300 };

export class LoggedStaleReads {
  readonly #world: FullWorld;
  readonly #writes = new Map<string, KeyWrite[]>();
  readonly #expiries = new Map<string, number>();
  readonly #decidedNs = new Map<bigint, number>();
  #reads: readonly StaleRead[] = [];

  /** Create this before the first write. */
  constructor(world: FullWorld) {
    this.#world = world;
    const { model } = world.cluster.invariants;
    const { watcher } = model;
    model.watcher = {
      onVersion: (version) => {
        watcher?.onVersion(version);
        const { key, value = null, stored } = version;
        const startTs = model.txn.ledger.of(key).changes.at(-1)?.by ?? 0n;
        const atNs = startTs === 0n ? world.history.nowNs() : this.noteDecision(startTs);
        const writes = this.#writes.get(key) ?? [];
        this.#writes.set(key, writes);
        const decoded = stored && decodeDataValue(stored);
        const expireAtMs = decoded?.expireAtMs ?? 0;
        // A replica hides an expired value without a write, but not one that was replaced in time.
        if (decoded !== undefined && revisionMs(decoded.revision) < (this.#expiries.get(key) ?? 0)) {
          writes.pop();
        }
        this.#expiries.set(key, expireAtMs);
        writes.push({ value, callNs: atNs, returnNs: atNs });
        if (expireAtMs !== 0) {
          writes.push({ value: null, callNs: atNs, returnNs: atNs });
        }
      },
    };
  }

  /** Returns when the outcome of the transaction was first known. */
  noteDecision(startTs: bigint): number {
    const atNs = this.#decidedNs.get(startTs) ?? this.#world.history.nowNs();
    this.#decidedNs.set(startTs, atNs);
    return atNs;
  }

  /** Reads among all keys that have been written so far. */
  async readUntil(isOver: () => boolean): Promise<void> {
    const keys = (): string[] => [...this.#writes.keys()].filter((key) => /^[ -~]+$/.test(key)).toSorted();
    this.#reads = await keepReading(this.#world, keys, isOver, PACE);
  }

  judge(): void {
    const problem = findStaleRead(this.#reads, (key) => this.#writes.get(key) ?? []);
    if (problem !== undefined) {
      throw new WorldError('S1', problem);
    }
    this.#reads.forEach(() => this.#world.countCheck('nearest reads'));
  }
}
