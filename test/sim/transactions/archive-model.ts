/**
 * Compares the content of a restore point with the ledger, which knows every state that each key has had.
 *
 *   A2  Each key shows a state that it really had, with its value, expiry and revision.
 *   A3  A change with a commit timestamp is present if and only if that is at most the point's. Transactions are therefore whole.
 *       A transaction without a commit timestamp is whole too.
 *   A4  A write that was acknowledged before the point's mark began is present, and one that began after its end is absent.
 */
import type { RestorePoint } from '../../../src/backup/archive/manifest.ts';
import type { BackupEntry } from '../../../src/backup/format/entry-block.ts';
import { type DataValue, decodeDataValue } from '../../../src/codec/data-value.ts';
import { toText } from '../full-clients.ts';
import type { KeyHistory, Ledger } from '../invariants/txn/ledger.ts';
import { WorldError } from '../world-error.ts';

const ABSENT = 'absent';

/** An acknowledged write of one key. The timestamps are the highest that PD had issued at that moment. */
interface Write {
  readonly key: string;
  readonly beganTs: bigint;
  readonly acknowledgedTs: bigint;
  /** The value of a put, which is unique. */
  readonly value: string | undefined;
  /** For a deletion, how many changes the key had at least after it. */
  readonly through: number;
}

const show = (entry: BackupEntry | DataValue | undefined): string =>
  entry === undefined ? ABSENT : `${toText(entry.value)} until ${entry.expireAtMs} at ${entry.revision}`;

export class ArchiveModel {
  readonly #ledger: Ledger;
  readonly #writes: Write[] = [];

  constructor(ledger: Ledger) {
    this.#ledger = ledger;
  }

  /** Runs a write that gives keys these values, where undefined deletes. No other client may write these keys. */
  async record(values: ReadonlyMap<string, string | undefined>, write: () => Promise<unknown>): Promise<void> {
    const ledger = this.#ledger;
    const beganTs = ledger.issuedTs;
    const counts = new Map([...values.keys()].map((key) => [key, ledger.of(key).changes.length]));
    await write();
    for (const [key, before] of counts) {
      const at = ledger.of(key).changes.findIndex(({ stored }, i) => i >= before && stored === undefined);
      const through = at < 0 ? before : at + 1;
      this.#writes.push({ key, beganTs, acknowledgedTs: ledger.issuedTs, value: values.get(key), through });
    }
  }

  check(point: RestorePoint, entries: readonly BackupEntry[], isArchived: (key: string) => boolean): void {
    const restored = new Map(entries.map((entry) => [toText(entry.key), show(entry)]));
    if (restored.size < entries.length) {
      throw new WorldError('A2', `the point ${point.untilMs} has a key twice`);
    }
    // For each commit without timestamps, by its request: a key in which the point has it, and one in which it lacks it.
    const [present, absent] = [new Map<number, string>(), new Map<number, string>()];
    for (const key of new Set([...restored.keys(), ...this.#ledger.keys.keys()])) {
      const history = this.#ledger.of(key);
      const states = [ABSENT, ...history.changes.map(({ stored }) => show(stored && decodeDataValue(stored)))];
      const state = restored.get(key) ?? ABSENT;
      const bounds: [string, number, number][] = isArchived(key)
        ? [
            ['A2', 0, Infinity],
            ['A3', ...this.#boundsByTimestamp(history, point)],
            ['A4', ...this.#boundsByTime(key, point)],
          ]
        : [['A2', 0, 0]];
      let [first, last] = [0, Infinity];
      for (const [invariant, least, most] of bounds) {
        [first, last] = [Math.max(first, least), Math.min(last, most)];
        if (!states.slice(first, last + 1).includes(state)) {
          const all = states.map((one, i) => `${i}: ${one} (timestamp ${history.changes[i - 1]?.ts})`).join('\n');
          throw new WorldError(
            invariant,
            `${key} is "${state}" instead of one of its states ${first} to ${last}, at ${JSON.stringify(point)}\n${all}`,
          );
        }
      }
      const [least, most] = [states.indexOf(state, first), states.lastIndexOf(state, last)];
      for (const [i, { request, isOneRegion }] of isArchived(key) ? history.changes.entries() : []) {
        if (isOneRegion && (i < least || i >= most)) {
          (i < least ? present : absent).set(request, key);
        }
      }
    }
    for (const [request, key] of present) {
      if (absent.has(request)) {
        const message = `a one-region commit is present in ${key} and absent in ${absent.get(request)}`;
        throw new WorldError('A3', `${message}, at ${JSON.stringify(point)}`);
      }
    }
  }

  /** Returns how many changes of the key the point must have at least, and may have at most. */
  #boundsByTimestamp({ changes, oldValues }: KeyHistory, point: RestorePoint): [number, number] {
    // A plain write only gets a timestamp of its own in a versioned region. A commit that leaves a key absent is not recorded.
    const times = changes.map(({ ts, stored }, i) =>
      ts !== undefined && oldValues.has(ts) && (stored ?? changes[i - 1]?.stored) !== undefined ? ts : undefined,
    );
    const firstLater = times.findIndex((ts) => ts !== undefined && ts > BigInt(point.ts));
    return [
      times.findLastIndex((ts) => ts !== undefined && ts <= BigInt(point.ts)) + 1,
      firstLater < 0 ? Infinity : firstLater,
    ];
  }

  #boundsByTime(key: string, { ts, untilMs }: RestorePoint): [number, number] {
    const writes = this.#writes.filter((write) => write.key === key);
    const earlier = writes.filter(({ acknowledgedTs }) => acknowledgedTs < BigInt(ts));
    const later = writes.filter(({ beganTs }) => this.#ledger.timeOf(beganTs) > untilMs);
    const values = this.#ledger.of(key).changes.map(({ stored }) => stored && toText(decodeDataValue(stored)!.value));
    return [
      Math.max(0, ...earlier.map(({ value, through }) => (value === undefined ? through : values.indexOf(value) + 1))),
      Math.min(...later.map(({ value }) => (value === undefined ? Infinity : values.indexOf(value)))),
    ];
  }
}
