/** Sends the requests of administrators through the SDK and the real PD, which can also pause stores and migrate regions. */
import { FULL_RANGE } from '../../../src/base/key-range.ts';
import { isPlain, type MaintenanceChange, maintenanceOf } from '../../../src/meta/maintenance.ts';
import type { Region } from '../../../src/meta/region.ts';
import { WALL_START_MS } from '../sim-clock.ts';
import { Editor } from './editor.ts';
import type { Action } from './faults.ts';
import { type MaintenanceRequests, pick } from './host.ts';
import type { RealPdNemesis } from './real-pd.ts';

const GIVE_BACK_EVERY_MS = 300;
const CALM_CHECKS = 5;
/** A second reload is requested so soon that the first one usually still runs. */
const RELOAD_AGAIN_MS = 20;

export class PdMaintenance implements MaintenanceRequests {
  readonly #nemesis: RealPdNemesis;
  /** Half of the histories have one. */
  readonly #editor: Editor | undefined;

  constructor(nemesis: RealPdNemesis) {
    this.#nemesis = nemesis;
    this.#editor = nemesis.cluster.rng.fork('editor').chance(0.5) ? new Editor(nemesis) : undefined;
  }

  /** Whether some replica is wrong or is about to be, so that no other may be lost. */
  get isEditing(): boolean {
    return this.#editor?.isAtWork === true;
  }

  /** Returns false if the action is of another kind. */
  act(action: Action): boolean {
    const nemesis = this.#nemesis;
    const { cluster, admin } = nemesis;
    const { kind, a, b, c, forMs } = action;
    const region = pick(cluster.ledRegions(), c)?.id;
    const toStore = pick([...cluster.machines.values()], a)!.storeId;
    if (kind === 'pause-store') {
      nemesis.ask(kind, admin.maintenance.setStore(toStore, b % 3 === 0 ? 'paused' : 'unavailable'));
      nemesis.later(2 * forMs, () => nemesis.ask(kind, admin.maintenance.setStore(toStore, 'available')));
    } else if (kind === 'migrate' && region !== undefined) {
      nemesis.ask(kind, admin.migrateRegion(region, b % 2 === 0 ? { toEngine: 'lmdb' } : { toStore }));
    } else if (kind === 'edit' && region !== undefined) {
      this.#editor?.begin(region, action);
    }
    return kind === 'pause-store' || kind === 'migrate' || kind === 'edit';
  }

  set({ id: regionId, peers }: Region, change: MaintenanceChange): void {
    const nemesis = this.#nemesis;
    const { scheduler, invariants } = nemesis.cluster;
    const { changeId, lock, holder, resumeAtMs, afterDrain } = change;
    // PD chooses the id of a change, so the administrator recognizes its own changes by their reason.
    const { maintenance } = nemesis.admin.withReason(changeId);
    if (lock?.kind === 'reload') {
      const storeId = peers[0]?.storeId;
      nemesis.ask('reload', maintenance.reload([FULL_RANGE], { keepPaused: lock.returnsTo === 'paused' }));
      nemesis.later(RELOAD_AGAIN_MS, () => nemesis.ask('reload', maintenance.reload([FULL_RANGE], { storeId })));
    } else if (this.#editor?.region !== regionId) {
      const to = lock === undefined ? (holder === '' ? change.to : 'unlock') : 'lock';
      // Where files are edited, every request names a version, because a late one must not make edited data available.
      const { version } = maintenanceOf(invariants.model.regions.get(regionId)?.descriptor ?? {});
      const expectVersion = change.expectVersion ?? (this.#editor && version);
      const forMs =
        to === 'paused' && resumeAtMs > 0 ? Math.ceil(resumeAtMs - WALL_START_MS - scheduler.nowMs) : undefined;
      nemesis.ask(`set ${to}`, maintenance.set({ regionId }, to, { expectVersion, forMs, afterDrain }));
    }
  }

  merge(source: Region, target: Region): void {
    this.#nemesis.ask('retire', this.#nemesis.admin.mergeRegions({ source: source.id, target: target.id }));
  }

  /** Ends what the administrators have begun, so that every store and every region serves again. */
  async giveBack(): Promise<void> {
    const { cluster, admin } = this.#nemesis;
    const { maintenance } = admin;
    // A request or an operator that was in flight may still take something away.
    for (let calm = 0; calm < CALM_CHECKS; await cluster.sleep(GIVE_BACK_EVERY_MS)) {
      try {
        const paused = (await admin.stores()).filter(({ pause }) => pause !== undefined);
        for (const { id } of paused) {
          await maintenance.setStore(id, 'available');
        }
        // A reload ends automatically, whatever has crashed meanwhile.
        const isBusy = this.#editor?.region !== undefined || (await maintenance.reloadStatus())?.state === 'running';
        if (!isBusy) {
          await maintenance.set({ range: FULL_RANGE }, 'unlock');
          await maintenance.set({ range: FULL_RANGE }, 'available');
        }
        const regions = cluster.ledRegions();
        const isServing = regions.length > 0 && regions.every((region) => isPlain(maintenanceOf(region)));
        calm = isServing && !isBusy && !this.isEditing && paused.length === 0 ? calm + 1 : 0;
      } catch {
        calm = 0;
      }
    }
  }
}
