/** Stores of a pretend placement service that rest: their leaders leave, and they come back, one look after the other. */
import type { adminMethods } from '../../../src/rpc/services/admin.ts';
import type { ReplyOf, RequestOf } from './fake-admin.ts';

type WireStore = ReplyOf<typeof adminMethods.listStores>['stores'][number];
type WirePause = NonNullable<WireStore['pause']>;

const SINCE_MS = Date.UTC(2000, 0, 1);

export class FakeStoreMaintenance {
  readonly pauses: Map<number, WirePause> = new Map();
  /** What a store says of itself from one look to the next; the last one stays. */
  readonly looks: Map<number, Partial<WireStore>[]> = new Map();
  /** How many requests are refused because other replicas are still catching up. */
  temporaryRefusals = 0;

  shown(store: WireStore): WireStore {
    const looks = this.looks.get(store.id) ?? [];
    const look = looks.length > 1 ? looks.shift() : looks[0];
    const pause = this.pauses.get(store.id);
    return { ...store, ...(pause === undefined ? {} : { pause }), ...look };
  }

  set(store: WireStore, request: RequestOf<typeof adminMethods.setStoreMaintenance>): WireStore {
    if (!request.dryRun && request.to === 'available') {
      this.pauses.delete(store.id);
    } else if (!request.dryRun) {
      const { actor = '', reason = '' } = request.header ?? {};
      const untilUnixMs = SINCE_MS + (request.forMs || 1_800_000);
      this.pauses.set(store.id, { sinceUnixMs: SINCE_MS, untilUnixMs, actor, reason, leadersLeft: 0 });
    }
    return this.shown(store);
  }
}
