/** States of the regions of a pretend placement service: changed by the rules of the stores, in force at once. */
import {
  changeMaintenance,
  type Maintenance,
  MAINTENANCE_MODES,
  maintenanceOf,
} from '../../../src/meta/maintenance.ts';
import type { adminMethods } from '../../../src/rpc/services/admin.ts';
import type { ReplyOf, RequestOf, WireOperator } from './fake-admin.ts';

type WireRegion = ReplyOf<typeof adminMethods.listRegions>['regions'][number];
type WireRequest = RequestOf<typeof adminMethods.setMaintenance>;
type WireReply = ReplyOf<typeof adminMethods.setMaintenance>;
type WireRefusal = NonNullable<WireReply['refusal']>;

const SINCE_MS = Date.UTC(2000, 0, 1);

export class FakeMaintenance {
  readonly states: Map<number, Maintenance> = new Map();
  /** Keys that are left in a region, if not as many as it has. */
  readonly keys: Map<number, number> = new Map();
  /** Regions whose change is refused, with the word. */
  readonly refused: Map<number, string> = new Map();
  readonly #regions: () => readonly WireRegion[];
  readonly #operator: WireOperator;

  constructor(regions: () => readonly WireRegion[], operator: WireOperator) {
    this.#regions = regions;
    this.#operator = operator;
  }

  /** The region as its leader reports it. */
  shown(region: WireRegion): WireRegion {
    const state = this.states.get(region.id);
    const keys = this.keys.get(region.id) ?? region.keys;
    return state === undefined
      ? region
      : {
          ...region,
          keys,
          maintenance: {
            mode: state.mode,
            version: state.version,
            sinceUnixMs: state.sinceMs,
            untilUnixMs: state.resumeAtMs,
            by: state.by,
            reason: state.reason,
            lock: state.lock,
            draining: state.isDraining,
            keysAtStart: state.keysAtStart,
            drained: state.isDraining && keys === 0,
            afterDrain: state.afterDrain ?? '',
          },
        };
  }

  set(request: WireRequest, refuse: string | undefined): WireReply {
    const { which } = request;
    const named = this.#regions().filter(({ id }, i) => (which?.$case === 'regionId' ? id === which.value : i < 2));
    const results = named.map((region) => this.#change(region, request, refuse ?? this.refused.get(region.id)));
    return { refusal: results.length === 1 ? results[0]?.refusal : undefined, results, rest: undefined };
  }

  /** A reload of the first two regions that has ended. */
  reload(): ReplyOf<typeof adminMethods.getReload> {
    const results = this.#regions()
      .slice(0, 2)
      .map(({ id, startKey, endKey }) => ({
        regionId: id,
        startKey,
        endKey,
        from: 'available',
        code: this.refused.get(id) ?? '',
        message: this.refused.has(id) ? 'not now' : 'reloaded',
      }));
    const counts = { total: results.length, done: results.length, failed: this.refused.size };
    return {
      reload: {
        id: 1,
        state: 'ended',
        by: 'ada',
        reason: '',
        sinceUnixMs: SINCE_MS,
        storeId: 0,
        regionId: 0,
        ...counts,
        results,
      },
    };
  }

  #change(region: WireRegion, request: WireRequest, refuse: string | undefined): WireReply['results'][number] {
    if (refuse !== undefined) {
      const refusal: WireRefusal = { code: refuse, message: `refused as ${refuse}`, hint: 'wait', details: new Map() };
      return { region: this.shown(region), refusal, operator: undefined };
    }
    const before = this.shown(region);
    const result = changeMaintenance(
      region.id,
      maintenanceOf({ maintenance: this.states.get(region.id) }),
      {
        changeId: String(this.states.size + 1),
        expectVersion: undefined,
        to: MAINTENANCE_MODES.find((mode) => mode === request.to) ?? 'resume',
        reason: request.header?.reason ?? '',
        by: request.header?.actor ?? '',
        resumeAtMs: request.forMs === 0 ? 0 : SINCE_MS + request.forMs,
        holder: '',
        lock: undefined,
      },
      { ms: SINCE_MS, keys: region.keys },
    );
    if (result.type === 'changed' && !request.dryRun) {
      this.states.set(region.id, result.maintenance);
    }
    return { region: before, operator: result.type === 'changed' ? this.#operator : undefined };
  }
}
