/** Sends the requests of administrators directly to the leaders of regions, as the scripted PD, and checks what they are told. */
import { storeId } from '../../../src/base/ids.ts';
import type { MaintenanceChange } from '../../../src/meta/maintenance.ts';
import type { Region } from '../../../src/meta/region.ts';
import { refusalOf } from '../../../src/region/refusal.ts';
import { toText } from '../full-clients.ts';
import type { LiteWorld } from '../lite-world.ts';
import { leaderless } from '../liveness.ts';
import type { MaintenanceRequests, ScriptedHost } from './host.ts';

const ASK_AGAIN_MS = 300;

const isTouched = ({ maintenance }: Region): boolean =>
  maintenance !== undefined && (maintenance.mode !== 'available' || maintenance.lock !== undefined);

export class LeaderMaintenance implements MaintenanceRequests {
  readonly #world: LiteWorld;
  readonly #host: ScriptedHost;
  #requests = 0;

  constructor(world: LiteWorld, host: ScriptedHost) {
    this.#world = world;
    this.#host = host;
  }

  merge(source: Region, target: Region): void {
    this.#host.fire(source.id, { type: 'merge', target }, 'retire');
  }

  empty({ range }: Region): void {
    this.#host.ask({ f: 'delete-range', start: toText(range.start), end: toText(range.end) || '~' });
  }

  set({ id: region }: Region, change: MaintenanceChange, mayBeStale: boolean): void {
    const { cluster, invariants, story } = this.#world;
    const newest = cluster.leaderStore(region);
    const other = [...cluster.machines.values()].find(
      ({ id, store }) => id !== newest && store?.status().some((s) => s.region.id === region && s.role === 'leader'),
    );
    const leader = mayBeStale ? (other?.id ?? newest) : newest;
    if (leader === undefined) {
      return;
    }
    this.#requests++;
    const { upkeep } = invariants.model;
    const ticket = upkeep.asking(region, change);
    const kind = change.changeId.replace(/-\d+$/, '');
    cluster.store(leader).admin({
      regionId: region,
      epoch: undefined,
      body: { type: 'set-maintenance', change },
      respond: (outcome) => {
        this.#world.count(`${kind}:${outcome.type === 'ok' ? 'ok' : refusalOf(outcome).code}`);
        if (outcome.type === 'ok') {
          story.add(0, 'region', `region ${region} is ${change.to} (${change.changeId})`);
          invariants.answering(leader, () => upkeep.onTold(ticket, outcome.regions[0]));
        }
      },
    });
  }

  /** Whether anybody asked for anything. */
  get haveAsked(): boolean {
    return this.#requests > 0;
  }

  /** Leaders that have carried out their whole log; undefined while a region has none. */
  #settled(outside: number | undefined): Region[] | undefined {
    const { cluster } = this.#world;
    if (leaderless(cluster, outside) !== undefined) {
      return undefined;
    }
    const led: Region[] = [];
    for (const { id, store } of cluster.machines.values()) {
      for (const { region, appliedIndex, lastIndex } of id === outside ? [] : (store?.status() ?? [])) {
        const leader = cluster.leaderStore(region.id);
        if (leader === outside || (leader === id && appliedIndex < lastIndex)) {
          // The others will elect another one, or the last changes are still to come.
          return undefined;
        }
        if (leader === id) {
          led.push(region);
        }
      }
    }
    return led;
  }

  /**
   * U7: whoever crashed, no reload keeps a region locked. Everything else is ended by those who began it, so that every
   * region serves again.
   * @param outside a store that is broken for good; what it believes does not count
   */
  async giveBack(limitMs: number, outside: number | undefined): Promise<void> {
    const { cluster } = this.#world;
    let isOver = false;
    const ask = (): void => {
      const machines = [...cluster.machines.values()].filter(({ id }) => id !== outside);
      for (const { region } of machines.flatMap(({ store }) => store?.status() ?? [])) {
        const lock = region.maintenance?.lock;
        if (isTouched(region) && lock?.kind !== 'reload') {
          const changeId = `end-${this.#requests}`;
          const change = {
            changeId,
            expectVersion: undefined,
            reason: '',
            by: 'the end',
            resumeAtMs: 0,
            lock: undefined,
          };
          this.set(region, { ...change, to: 'available', holder: lock?.holder ?? '' }, false);
        }
      }
      if (!isOver) {
        cluster.scheduler.at(ASK_AGAIN_MS, ask, { node: 0, kind: 'give-back' });
      }
    };
    ask();
    try {
      await cluster.until(
        'every region serves again',
        () => this.#settled(outside)?.some(isTouched) === false,
        limitMs,
      );
    } finally {
      isOver = true;
    }
  }

  /** What keeps regions from serving, for people to read. */
  describe(): string {
    const { cluster } = this.#world;
    const found = new Set<string>();
    for (const { id, store } of cluster.machines.values()) {
      for (const { region } of store?.status() ?? []) {
        if (isTouched(region) && cluster.leaderStore(region.id) === storeId(id)) {
          found.add(`region ${region.id} is ${JSON.stringify(region.maintenance)}`);
        }
      }
    }
    return [...found].join('; ');
  }
}
