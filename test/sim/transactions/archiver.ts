/** An archiver that makes restore points of all keys many times a second, beside the load of a short history. */
import { LOOPBACK_SHAPE } from '../../../jepsen-lite/network/line.ts';
import { isTemporary } from '../../../src/backup/archive/job.ts';
import type { RestorePoint } from '../../../src/backup/archive/manifest.ts';
import { ArchiveReader } from '../../../src/backup/archive/reader.ts';
import { ARCHIVE_DEFAULTS, runArchive } from '../../../src/backup/archive/run.ts';
import type { Rng } from '../../../src/env/rng.ts';
import { MemoryObjectStore } from '../../support/memory-object-store.ts';
import { toText } from '../full-clients.ts';
import type { ClientProcess } from '../full-cluster.ts';
import type { FullWorld } from '../full-world.ts';
import { WorldError } from '../world-error.ts';
import { entriesAt, pointsAfter } from './archives.ts';

const POINT_MS_MAX = 30_000;

export class Archiver {
  readonly #world: FullWorld;
  readonly #store = new MemoryObjectStore();
  #client: ClientProcess | undefined;
  #failure: Error | undefined;

  constructor(world: FullWorld) {
    this.#world = world;
  }

  /** Resolves at the first restore point. The archiver has another distance to each store, so it reaches the regions at different times. */
  async start(rng: Rng): Promise<void> {
    const { cluster } = this.#world;
    const client = await cluster.connect('archiver', { timeoutMs: 500, lazy: true });
    this.#client = client;
    const settings = { ...ARCHIVE_DEFAULTS, intervalMs: rng.pick([20, 60]), idleMs: 200 };
    const run = async (): Promise<void> => {
      while (cluster.clients.has(client)) {
        await runArchive(client.braid, this.#store, {}, settings).catch((error: unknown) =>
          isTemporary(error) ? this.#world.sleep(10) : Promise.reject(error as Error),
        );
      }
    };
    run().catch((error: unknown) => (this.#failure ??= error as Error));
    await this.#awaitPoint();
    for (const id of cluster.machines.keys()) {
      const shape = { ...LOOPBACK_SHAPE, delayMs: rng.pick([0, 0, 15, 50]) };
      cluster.network.line(client.name, `store-${id}`).shape = shape;
    }
  }

  /** Stops the archiver when it has all writes so far, and yields the values of each of its restore points. */
  async *stop(): AsyncGenerator<readonly [RestorePoint, ReadonlyMap<string, string>]> {
    const archive = await this.#awaitPoint();
    this.#client?.kill();
    for (const point of await pointsAfter(archive, 0)) {
      const entries = await entriesAt(archive, point);
      this.#world.countCheck('restore points');
      yield [point, new Map(entries.map(({ key, value }) => [toText(key), toText(value)]))];
    }
  }

  /** Waits for a restore point that has all writes so far. */
  async #awaitPoint(): Promise<ArchiveReader> {
    const { cluster } = this.#world;
    const { scheduler, invariants } = cluster;
    const [lastTs, endMs] = [invariants.model.txn.ledger.issuedTs, scheduler.nowMs + POINT_MS_MAX];
    while (this.#failure === undefined && scheduler.nowMs < endMs) {
      await this.#world.sleep(50);
      const hasManifest = [...this.#store.objects.keys()].some((name) => name.startsWith('manifests/'));
      const archive = hasManifest ? await ArchiveReader.open(new MemoryObjectStore(this.#store.objects)) : undefined;
      if (archive !== undefined && BigInt(archive.manifest.newest?.ts ?? 0) > lastTs) {
        return archive;
      }
    }
    throw this.#failure ?? new WorldError('O2', `the archive gets no restore point\n${cluster.describe()}`);
  }
}
