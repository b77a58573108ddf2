/** Writes the records of a backup through the indexes of one table, and tries the refused ones again at the end. */
import { concatBytes, toLatin1 } from '../../base/bytes.ts';
import type { BraidError } from '../../client/core/errors.ts';
import type { Braid } from '../../client/kv/kv.ts';
import type { EntryOutcome, EntryToWrite, WriteEntriesOptions } from '../../client/kv/region-data.ts';
import { writeRecords } from '../../table/bulk.ts';
import { UniqueViolationError } from '../../table/errors.ts';
import { RECORDS } from '../../table/locate.ts';
import type { Cluster } from '../cluster.ts';

/** A record that an index of its table cannot hold. */
export interface IndexViolation {
  /** The whole key of the record in the cluster. */
  readonly key: Uint8Array;
  readonly index: string;
  /** For a violation of uniqueness, the key of the record that has the index key. */
  readonly otherKey: Uint8Array | undefined;
  readonly message: string;
}

export const DUPLICATE = 'another record has the same key in this unique index';
const BATCH_SIZE = 200;
const BATCH_SIZE_MAX = 10_000;

export const viewOf = (db: Braid, prefix: Uint8Array): Braid => (prefix.length === 0 ? db : db.sub(prefix));

export class RecordWriter {
  /** The records that are not written, by the Latin-1 text of their keys. */
  readonly refused: Map<string, { readonly entry: EntryToWrite; readonly violation: IndexViolation }> = new Map();
  readonly #view: Braid;
  readonly #records: Uint8Array;
  readonly #when: WriteEntriesOptions['when'];
  readonly #cluster: Cluster;

  constructor(db: Braid, prefix: Uint8Array, when: WriteEntriesOptions['when'], cluster: Cluster) {
    this.#view = viewOf(db, prefix);
    this.#records = concatBytes(prefix, RECORDS);
    this.#when = when;
    this.#cluster = cluster;
  }

  /** A refused record has the outcome `written`, because {@link retry} may still write it. */
  async write(entries: readonly EntryToWrite[], batchSize?: number): Promise<EntryOutcome[]> {
    const records = entries.map(({ key, value, expireAtMs, revision = 0n }) => ({
      id: key.subarray(this.#records.length),
      value,
      expireAtMs,
      keepsFrom: this.#when === 'if-older' ? revision : undefined,
    }));
    const options = { ifAbsent: this.#when === 'if-absent', batchSize };
    const outcomes = await this.#cluster.newRetryBudget().retrying(() => writeRecords(this.#view, records, options));
    return outcomes.map((outcome, i) => {
      const entry = entries[i] as EntryToWrite;
      if (typeof outcome === 'string') {
        this.refused.delete(toLatin1(entry.key));
      } else {
        this.refused.set(toLatin1(entry.key), { entry, violation: this.#violationOf(entry.key, outcome) });
      }
      return { type: outcome === 'exists' ? 'kept' : 'written' };
    });
  }

  /**
   * Records that exchange unique keys can only be written together. Each round therefore joins every refused record with the one that has
   * its key, and writes each group in one batch. It ends when a round has neither written a record nor joined two groups.
   */
  async retry(): Promise<void> {
    const groups = new Map(this.refused.keys().map((text) => [text, [text]]));
    for (let sizeBefore = Infinity; ;) {
      let hasJoined = false;
      for (const [text, { violation }] of this.refused) {
        const [own, other] = [groups.get(text), violation.otherKey && groups.get(toLatin1(violation.otherKey))];
        if (own !== undefined && other !== undefined && own !== other) {
          const [smaller, larger] = own.length < other.length ? [own, other] : [other, own];
          smaller.forEach((member) => groups.set(member, larger) && larger.push(member));
          hasJoined = true;
        }
      }
      if (!hasJoined && this.refused.size === sizeBefore) {
        return;
      }
      sizeBefore = this.refused.size;
      const batches: EntryToWrite[][] = [];
      for (const group of new Set(groups.values())) {
        const entries = group.flatMap((text) => this.refused.get(text)?.entry ?? []);
        const last = batches.at(-1);
        if (last !== undefined && last.length + entries.length <= BATCH_SIZE) {
          last.push(...entries);
        } else {
          batches.push(entries);
        }
      }
      for (const batch of batches) {
        await this.write(batch, BATCH_SIZE_MAX);
      }
    }
  }

  #violationOf(key: Uint8Array, error: BraidError): IndexViolation {
    const otherKey =
      error instanceof UniqueViolationError ? concatBytes(this.#records, error.otherKey as Uint8Array) : undefined;
    return { key, index: error.details['index'] as string, otherKey, message: otherKey ? DUPLICATE : error.message };
  }
}
