/**
 * People of the full world, who go through the SDK and the placement service: they rest, drain, lock, migrate and reload
 * regions, take stores away, and in every other history edit the files of a store.
 */
import { FULL_RANGE } from '../../src/base/key-range.ts';
import type { AdminClient } from '../../src/client/admin/admin.ts';
import { RefusedError } from '../../src/client/core/errors.ts';
import type { SetMaintenanceOptions } from '../../src/client/admin/maintenance.ts';
import { AFTER_DRAIN, isPlain, maintenanceOf } from '../../src/meta/maintenance.ts';
import type { FullAction } from './full-case.ts';
import { errorCode } from './full-clients.ts';
import type { FullCluster } from './full-cluster.ts';
import { Editor, type PeopleHost } from './full-editor.ts';
import { pick } from './nemesis/host.ts';

const WISHES = [
  ...(['paused', 'draining', 'unavailable', 'paused', 'draining', 'resume', 'lock'] as const),
  ...(['reload', 'store', 'migrate', 'edit', 'edit', 'edit'] as const),
];
const GIVE_BACK_EVERY_MS = 300;
const GIVEN_BACK_LOOKS = 5;

export class FullPeople {
  readonly #cluster: FullCluster;
  readonly #admin: AdminClient;
  readonly #host: PeopleHost;
  readonly #editor: Editor | undefined;

  constructor(host: PeopleHost) {
    this.#cluster = host.cluster;
    this.#admin = host.admin;
    this.#host = host;
    this.#editor = host.cluster.rng.fork('editor').chance(0.5) ? new Editor(host) : undefined;
  }

  /** Some copy is wrong, or about to be: no other may be lost. */
  get isEditing(): boolean {
    return this.#editor?.isAtWork === true;
  }

  act(region: number, action: FullAction): void {
    const { a, b, c, forMs } = action;
    const { maintenance } = this.#admin;
    const wish = pick(WISHES, c) ?? 'paused';
    const store = pick([...this.#cluster.machines.values()], a)?.storeId ?? 0;
    switch (wish) {
      case 'edit':
        this.#editor?.begin(region, action);
        return;
      case 'reload':
        this.#ask(wish, maintenance.reload([FULL_RANGE], { keepPaused: a % 3 === 0 }));
        this.#host.later(b % 40, () => this.#ask(wish, maintenance.reload([FULL_RANGE], { storeId: store })));
        return;
      case 'store':
        this.#ask(wish, maintenance.setStore(store, b % 3 === 0 ? 'paused' : 'unavailable'));
        this.#host.later(2 * forMs, () => this.#ask(wish, maintenance.setStore(store, 'available')));
        return;
      case 'migrate':
        this.#ask(wish, this.#admin.migrateRegion(region, b % 2 === 0 ? { toEngine: 'lmdb' } : { toStore: store }));
        return;
      case 'draining':
        this.#set(region, wish, { afterDrain: AFTER_DRAIN[a % 4] ?? 'none' });
        this.#host.later(2 * forMs, () => this.#set(region, 'available'));
        return;
      default: {
        const isTimed = a % 3 === 0 && (wish === 'paused' || wish === 'unavailable');
        this.#set(region, wish, isTimed ? { forMs } : {});
        if (!isTimed) {
          this.#host.later(forMs, () => this.#set(region, wish === 'lock' ? 'unlock' : 'available'));
        }
      }
    }
  }

  #set(regionId: number, to: Parameters<AdminClient['maintenance']['set']>[1], options?: SetMaintenanceOptions): void {
    if (this.#editor?.region === regionId) {
      return;
    }
    // Where files are edited, people name the version: a late request must not give edited data back.
    const { version } = maintenanceOf(this.#cluster.invariants.model.regions.get(regionId)?.descriptor ?? {});
    const expected = this.#editor === undefined ? {} : { expectVersion: version };
    this.#ask(to, this.#admin.maintenance.set({ regionId }, to, { ...options, ...expected }));
  }

  #ask(wish: string, submitted: Promise<unknown>): void {
    submitted.then(
      () => this.#host.count(`wish ${wish}`),
      (error: unknown) =>
        this.#host.count(`wish ${wish}:${error instanceof RefusedError ? error.reason : errorCode(error)}`),
    );
  }

  /** People end what they have begun: every store and every region serves again. */
  async giveBack(): Promise<void> {
    const { maintenance } = this.#admin;
    const everything = { range: FULL_RANGE };
    // A request or an operator that was on its way may still take something away.
    for (let calm = 0; calm < GIVEN_BACK_LOOKS;) {
      try {
        const resting = (await this.#admin.stores()).filter(({ pause }) => pause !== undefined);
        for (const { id } of resting) {
          await maintenance.setStore(id, 'available');
        }
        // A reload ends by itself, whoever crashed meanwhile.
        const isBusy = this.#editor?.region !== undefined || (await maintenance.reloadStatus())?.state === 'running';
        if (!isBusy) {
          await maintenance.set(everything, 'unlock');
          await maintenance.set(everything, 'available');
        }
        const regions = this.#host.regions();
        const isServing = regions.length > 0 && regions.every((region) => isPlain(maintenanceOf(region)));
        calm = isServing && !isBusy && !this.isEditing && resting.length === 0 ? calm + 1 : 0;
      } catch {
        calm = 0;
      }
      await this.#host.sleep(GIVE_BACK_EVERY_MS);
    }
  }
}
