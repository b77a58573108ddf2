/** The whole stack on virtual time and without faults, for tests that say themselves what happens to it. */
import { utf8 } from '../../src/base/bytes.ts';
import type { AdminClient, Submission } from '../../src/client/admin/admin.ts';
import type { RegionDetails } from '../../src/client/admin/admin-wire.ts';
import type { Braid } from '../../src/client/kv/kv.ts';
import type { MaintenanceMode, SetMaintenanceOptions } from '../../src/client/admin/maintenance.ts';
import { Bootstrap } from './bootstrap-sweep.ts';
import type { SimConfig } from './case.ts';
import type { FullCluster, Machine } from './full-cluster.ts';

const LOOK_MS = 100;

export class CalmCluster {
  readonly cluster: FullCluster;
  readonly db: Braid;
  readonly admin: AdminClient;

  private constructor(cluster: FullCluster, db: Braid) {
    this.cluster = cluster;
    this.db = db;
    this.admin = db.admin();
  }

  /** Runs a script on regions with three replicas and these borders. Processes that it crashes start again. */
  static async run(
    borders: readonly string[],
    script: (calm: CalmCluster) => Promise<void>,
    config: Partial<SimConfig> = {},
    { seed = 2, limitMs }: { readonly seed?: number; readonly limitMs?: number } = {},
  ): Promise<void> {
    const world = new Bootstrap(seed, {
      levelAtMs: 0,
      logGcCountLimit: 500,
      mergeMaxLogGap: 10,
      storeDownMs: 600_000,
      ...config,
    });
    world.act();
    const play = async (): Promise<void> => {
      const calm = new CalmCluster(world.cluster, (await world.cluster.connect('client-1')).braid);
      await calm.until(async () => (await calm.region('')).peers.filter(({ role }) => role === 'voter').length === 3);
      await calm.admin.setSwitch('merge-checker', config.automaticMerge ?? false);
      await calm.sleep(2_000);
      await calm.carryOut(
        calm.admin.splitRegion(
          (await calm.region('')).id,
          borders.map((key) => utf8(key)),
        ),
      );
      await calm.sleep(2_000);
      await script(calm);
    };
    await world.settle('the script', play(), limitMs);
    if (world.cluster.failStops.length > 0) {
      throw new Error(world.cluster.failStops.join('; '));
    }
  }

  sleep(ms: number): Promise<void> {
    return this.cluster.sleep(ms);
  }

  /** Errors count as "not yet"; the script as a whole has a deadline. */
  async until(holds: () => Promise<boolean>): Promise<void> {
    while (!(await holds().catch(() => false))) {
      await this.sleep(LOOK_MS);
    }
  }

  async region(key: string): Promise<RegionDetails> {
    return (await this.admin.region({ key: utf8(key) })).region;
  }

  machineOf(peer: { readonly storeId: number } | undefined): Machine {
    return this.cluster.machineOfStore(peer?.storeId ?? 0) as Machine;
  }

  async carryOut(request: Promise<Submission>): Promise<void> {
    const made = await request;
    if (made.type === 'started') {
      await this.admin.waitOperator(made.operator.id, { timeoutMs: 20_000 });
    }
  }

  /** Resolves when the state is in force. */
  async set(
    key: string,
    to: MaintenanceMode | 'resume' | 'lock' | 'unlock',
    options?: SetMaintenanceOptions,
  ): Promise<void> {
    const [made] = await this.admin.maintenance.set({ key: utf8(key) }, to, options);
    if (made?.operator !== undefined) {
      await this.admin.waitOperator(made.operator.id, { timeoutMs: 20_000 });
    }
  }

  /** The disk of the machine fails: its process goes on answering and reporting, without a store. */
  failDisk(machine: Machine): void {
    machine.storageError = 'input/output error';
    machine.store?.abandon(machine.storageError);
    machine.store = undefined;
  }

  /** Only clients reach the machine, until the function that comes back is called. */
  cutOff({ host }: Machine): () => void {
    const block = (from: string, to: string): boolean =>
      [from, to].includes(host?.name ?? '') && ![from, to].some((name) => name.startsWith('client'));
    this.cluster.network.blocks.add(block);
    return () => void this.cluster.network.blocks.delete(block);
  }
}
