/**
 * Keeps a Partition of fifty times the split size in a history of the full world. While the faults last, it is moved, merged with a
 * Partition that holds registers of the clients, moved again, and deleted, so that the stores split it.
 */
import { equalBytes, utf8 } from '../../src/base/bytes.ts';
import type { AdminClient } from '../../src/client/admin/admin.ts';
import type { RegionDetails } from '../../src/client/admin/admin-wire.ts';
import type { DocumentKind } from '../../src/client/admin/documents.ts';
import type { Braid } from '../../src/client/kv/kv.ts';
import { range } from '../../src/client/kv/ranges.ts';
import type { FullWorld } from './full-world.ts';
import { SMALL_REGIONS, SMALL_SPLIT_BYTES } from './profiles/real-pd.ts';
import { WorldError } from './world-error.ts';

/** No client uses the keys from `i` to `k`. */
const PARTS = { large: { start: 'i', end: 'j' }, hot: { start: 'j', end: 'k002' } };
const ROW_BYTES = SMALL_SPLIT_BYTES / 4;
const ROWS = (50 * SMALL_SPLIT_BYTES) / ROW_BYTES;
const LOOK_MS = 300;
const LIMIT_MS = 120_000;
/** The share of the faults after which the Partition is deleted, if it has been moved and merged by then. */
const SPLIT_FROM = 0.6;

const keyOf = (row: number): string => `i${String(row).padStart(4, '0')}`;
const valueOf = (row: number): Uint8Array => utf8(keyOf(row).padEnd(ROW_BYTES, '.'));

export class LargeRegion {
  readonly #world: FullWorld;
  readonly #db: Braid;
  readonly #admin: AdminClient;
  #isHealed = (): boolean => false;

  private constructor(world: FullWorld, db: Braid) {
    this.#world = world;
    this.#db = db;
    this.#admin = db.admin();
  }

  static async load(world: FullWorld): Promise<LargeRegion> {
    const large = new LargeRegion(
      world,
      (await world.pump(world.cluster.connect('large'), LIMIT_MS, 'connecting')).braid,
    );
    await world.pump(large.#load(), LIMIT_MS, 'loading the large region');
    return large;
  }

  async #load(): Promise<void> {
    for (const [name, itsRange] of Object.entries(PARTS)) {
      await this.#carryOut('Partition', name, { range: itsRange });
    }
    for (let first = 0; first < ROWS; first += 20) {
      const puts = Array.from({ length: 20 }, (_, i) => ({
        type: 'put' as const,
        key: keyOf(first + i),
        value: valueOf(first + i),
      }));
      await this.#until(() => this.#db.writeMany(puts).then(() => true));
    }
  }

  /** Whatever the faults have left undone is finished after them. */
  async reshape(isHealed: () => boolean): Promise<void> {
    const { scheduler, config } = this.#world.cluster;
    const splitAtMs = scheduler.nowMs + SPLIT_FROM * config.durationMs;
    this.#isHealed = isHealed;
    await this.#move();
    const mergeParams = { partitions: Object.keys(PARTS), mergedName: 'merged', force: true, proxyThreshold: '1s' };
    await this.#carryOut('Assignment', 'merge', { type: 'InWorkerMerge', mergeParams });
    this.#count('merges');
    while (scheduler.nowMs < splitAtMs) {
      await this.#move();
      await this.#world.sleep(10 * LOOK_MS);
    }
    await this.#until(async () => !(await this.#exists('Partition', 'merged')) || this.#delete('merged'));
    await this.#until(async () => {
      const { regions } = await this.#admin.regions({ start: PARTS.large.start, end: PARTS.large.end });
      return regions.length >= (ROWS * ROW_BYTES) / (2 * SMALL_REGIONS.regionMaxSizeBytes);
    });
    this.#count('splits');
  }

  async verify(): Promise<void> {
    const read = async (): Promise<void> => {
      const rows = await this.#db.scan(range(PARTS.large.start, PARTS.large.end)).toArray();
      // An administrator of `full-maintenance` may import a row.
      const own = rows.filter(({ key }) => /^i\d/.test(Buffer.from(key).toString('latin1')));
      if (own.length !== ROWS || own.some(({ value }, row) => !equalBytes(value, valueOf(row)))) {
        throw new WorldError('large', `the large region has ${own.length} of ${ROWS} rows, or wrong ones`);
      }
    };
    await this.#world.pump(
      this.#until(() => read().then(() => true)),
      LIMIT_MS,
      'reading the large region',
    );
    this.#world.countCheck('large rows read');
    this.#db.destroy();
  }

  #count(what: string): void {
    this.#world.countCheck(`large ${what} ${this.#isHealed() ? 'after' : 'under'} faults`);
  }

  /** Any error but a finding means "not yet". */
  async #until(holds: () => Promise<boolean>): Promise<void> {
    const unlessFinding = (error: unknown): Promise<boolean> =>
      error instanceof WorldError ? Promise.reject(error) : Promise.resolve(false);
    while (!(await holds().catch(unlessFinding))) {
      await this.#world.sleep(LOOK_MS);
    }
  }

  async #exists(kind: DocumentKind, name: string): Promise<boolean> {
    return (await this.#admin.documents.list({ kind })).documents.some(({ metadata }) => metadata.name === name);
  }

  async #delete(name: string): Promise<false> {
    await this.#admin.documents.delete('Partition', name);
    return false;
  }

  async #carryOut(kind: DocumentKind, name: string, spec: object): Promise<void> {
    const { documents } = this.#admin;
    await this.#until(async () => {
      if (!(await this.#exists(kind, name))) {
        await documents.apply([{ kind, metadata: { name }, spec }]);
      }
      const { settled, conditions } = await documents.get(kind, name);
      if (kind === 'Assignment' && conditions.some(({ type }) => type === 'Stalled')) {
        await documents.retryAssignment(name);
      }
      return settled;
    });
  }

  /** Copies the region to a store that has no replica of it, if the cluster has such a store. */
  async #move(): Promise<void> {
    const rng = this.#world.cluster.rng.fork(`large-${this.#world.cluster.scheduler.nowMs}`);
    const current = async (): Promise<RegionDetails> => (await this.#admin.region({ key: keyOf(0) })).region;
    await this.#until(async () => {
      const { id, peers } = await current();
      const spare = [...this.#world.cluster.machines.values()].filter((machine) =>
        peers.every(({ storeId }) => storeId !== machine.storeId),
      );
      if (spare.length === 0) {
        return true;
      }
      const made = await this.#admin.moveRegion(id, {
        fromStore: rng.pick(peers).storeId,
        toStore: rng.pick(spare).storeId,
      });
      if (made.type === 'started') {
        await this.#admin.waitOperator(made.operator.id);
        this.#count('moves');
      }
      return made.type === 'started';
    });
  }
}
