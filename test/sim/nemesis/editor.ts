/**
 * Somebody edits the files of a store as the manual says, amid all other faults: takes a region away, stops the store, changes
 * a row, starts it and has the region reloaded. The majority is right then, or the edit, if it is an import.
 */
import { utf8 } from '../../../src/base/bytes.ts';
import { rangeContains } from '../../../src/base/key-range.ts';
import { encodeDataValue } from '../../../src/codec/data-value.ts';
import { dataKey } from '../../../src/engine/index.ts';
import { EngineWriteBatch } from '../../../src/engine/write-batch.ts';
import { maintenanceOf } from '../../../src/meta/maintenance.ts';
import type { Region } from '../../../src/meta/region.ts';
import { toBytes } from '../full-clients.ts';
import type { Machine } from '../full-cluster.ts';
import type { Edit } from '../invariants/edits.ts';
import type { Action } from './faults.ts';
import { pick } from './host.ts';
import type { RealPdNemesis } from './real-pd.ts';

const LOOK_MS = 100;
const LOOKS_MAX = 20;
/** No client reads or writes here: their histories know nothing of imports. */
const IMPORTED = utf8('imported');

export class Editor {
  readonly #host: RealPdNemesis;
  /** Others leave its state alone until it has been reloaded. */
  region: number | undefined;
  /** Until all replicas are equal again. */
  isAtWork = false;

  constructor(host: RealPdNemesis) {
    this.#host = host;
  }

  begin(region: number, action: Action): void {
    if (!this.isAtWork && !this.#host.isDegraded) {
      this.isAtWork = true;
      this.region = region;
      void this.#work(region, action).finally(() => {
        this.isAtWork = false;
        this.region = undefined;
      });
    }
  }

  async #work(id: number, { a, b, forMs }: Action): Promise<void> {
    const host = this.#host;
    const { cluster, admin } = host;
    const { model } = cluster.invariants;
    const now = (): Region => model.regions.get(id)?.descriptor as Region;
    const { version } = maintenanceOf(now());
    await admin.maintenance.set({ regionId: id }, 'unavailable', { expectVersion: version }).catch(() => undefined);
    for (let looks = 0; !this.#isTakenAway(now(), version + 1); looks++) {
      if (looks === LOOKS_MAX) {
        await admin.maintenance.set({ regionId: id }, 'resume', { expectVersion: version + 1 }).catch(() => undefined);
        return;
      }
      await cluster.sleep(LOOK_MS);
    }
    const region = now();
    const machine = cluster.machineOfStore(pick(region.peers, a)?.storeId ?? 0) as Machine;
    const isImport = a % 2 === 0 && rangeContains(region.range, IMPORTED);
    const keys = [...model.versions.keys()].map(toBytes).filter((key) => rangeContains(region.range, key));
    const key = isImport ? IMPORTED : (pick(keys, b) ?? region.range.start);
    const stored = a % 5 === 0 ? undefined : encodeDataValue(utf8(`edited ${a}`), 0);
    this.#edit(machine, { store: machine.storeId, region, key, stored });
    host.count(isImport ? 'import' : 'edit');
    // It is back before the reload, during it, or when its region may have split and merged.
    host.later(pick([0, 0, forMs, 3 * forMs], b >>> 8) ?? 0, () => cluster.bootStore(machine.id));
    await cluster.sleep(b % 1_500);
    const options = { expectVersion: version + 1, storeId: machine.storeId, authoritative: isImport };
    const asking = isImport ? admin.withReason(model.edits.askToTrust(machine.storeId)) : admin;
    while (maintenanceOf(now()).version === version + 1) {
      const isMember = now().peers.some(({ storeId }) => storeId === machine.storeId);
      await (isMember ? asking : admin).maintenance
        .reload([region.range], isMember ? options : {})
        .catch(() => undefined);
      await cluster.sleep(LOOK_MS);
    }
    this.region = undefined;
    while (!this.#isMended(id, version + 3)) {
      await cluster.sleep(LOOK_MS);
    }
    model.edits.onMended();
  }

  /** By the editor's own change, which all three replicas have applied. */
  #isTakenAway(region: Region, wanted: number): boolean {
    const { mode, version, lock, resumeAtMs } = maintenanceOf(region);
    const knowing = region.peers.filter(({ storeId, role }) => {
      const replica = this.#host.cluster.machineOfStore(storeId)?.store?.inspect().replicas.get(region.id)?.fsm.replica;
      const isStill = replica?.appliedIndex === replica?.node.lastIndex && role === 'voter';
      return isStill && replica?.region.maintenance?.version === wanted;
    });
    const isAway = mode === 'unavailable' && version === wanted && lock === undefined && resumeAtMs === 0;
    return isAway && knowing.length === 3 && region.peers.length === 3;
  }

  #edit(machine: Machine, edit: Edit): void {
    const { cluster } = this.#host;
    cluster.crashStore(machine.id, 'kill');
    const batch = new EngineWriteBatch();
    if (edit.stored === undefined) {
      batch.del(dataKey(edit.key));
    } else {
      batch.put(dataKey(edit.key), edit.stored);
    }
    const database = machine.disk.findOrCreate('db', false);
    database.open(this);
    database.complete(database.begin([batch], 0));
    database.release();
    cluster.invariants.model.edits.onEdit(edit);
  }

  /** Every store is past the end of the reload, and no replica is fenced. */
  #isMended(id: number, version: number): boolean {
    return [...this.#host.cluster.machines.values()].every(({ store }) =>
      store
        ?.status()
        .every(
          ({ region, fence }) => fence === undefined && (region.id !== id || maintenanceOf(region).version >= version),
        ),
    );
  }
}
