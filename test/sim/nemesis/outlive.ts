/**
 * A store outlives everybody it knew: while it is cut off all regions move to new stores, the old ones are destroyed, and
 * regions merge. Its replicas come back with nobody left to ask but a placement service that forgets merged regions.
 */
import { peerId, storeId, type StoreId } from '../../../src/base/ids.ts';
import type { Region } from '../../../src/meta/region.ts';
import { knownRegions } from '../liveness.ts';
import type { Action, FaultKind } from './faults.ts';
import { pick, type ScriptedHost } from './host.ts';
import { repairOf, VOTERS_WANTED } from './repair.ts';

const STEP_MS = 100;
/** What happens between the end of the witnesses and the return, and what may follow the return. */
const BEFORE_RETURN: readonly FaultKind[] = ['merge', 'merge', 'compact', 'merge'];
const AFTER_RETURN: readonly FaultKind[] = ['learner', 'move', 'learner', 'move'];
const PAUSE_MS = 250;

/** False if the action is of another kind. */
export function actOutlive(host: ScriptedHost, action: Action): boolean {
  if (action.kind !== 'outlive') {
    return false;
  }
  const { cluster, config } = host;
  const old = [...cluster.machines.keys()];
  const away = pick(old, action.a) as StoreId;
  const fresh = Array.from({ length: VOTERS_WANTED }, () => storeId(cluster.addStore()));
  const comeBack = cluster.isolate(away);
  host.say(action, `store ${away} is away until all it knew are gone`, away);
  host.later(config.durationMs, comeBack);

  const play = (kinds: readonly FaultKind[]): void => {
    for (const [i, kind] of kinds.entries()) {
      host.soon(i * PAUSE_MS, () => host.act({ ...action, kind, a: action.b + i, b: action.c + i, c: 1 }));
    }
  };
  const step = (): void => {
    if (!haveEverything(host, fresh)) {
      for (const region of host.cluster.ledRegions()) {
        moveStep(host, region, fresh);
      }
      host.soon(STEP_MS, step);
      return;
    }
    for (const store of old.filter((id) => id !== away)) {
      cluster.retire(store);
    }
    host.count('witnesses-gone');
    play(BEFORE_RETURN);
    host.soon(BEFORE_RETURN.length * PAUSE_MS, () => {
      comeBack();
      // New replicas find their ranges occupied by those that nobody remembers.
      play(action.b % 2 === 0 ? AFTER_RETURN : []);
    });
  };
  step();
  return true;
}

function moveStep(host: ScriptedHost, region: Region, fresh: readonly StoreId[]): void {
  const { cluster } = host;
  const isOld = (store: StoreId): boolean => !fresh.includes(store);
  const changes = repairOf(region, isOld, fresh, () => peerId(cluster.nextId()));
  const heir = region.peers.find((peer) => peer.role === 'voter' && !isOld(peer.storeId));
  if (heir !== undefined && changes?.[0]?.peer.storeId === cluster.leaderStore(region.id)) {
    host.fire(region.id, { type: 'transfer-leader', peer: heir }, 'leave-behind');
  } else if (changes !== undefined) {
    host.fire(region.id, { type: 'change-peer', changes }, 'leave-behind');
  }
}

/** Whether each of these stores has all keys, in regions that need no other store whatever is under way. */
function haveEverything(host: ScriptedHost, fresh: readonly StoreId[]): boolean {
  return (
    host.openMembershipChanges() === 0 &&
    fresh.every((id) => {
      const { store } = host.cluster.machine(id);
      return (
        store?.regionOfKey(new Uint8Array()) !== undefined &&
        knownRegions(store).every(
          ({ region, isChanging }) =>
            !isChanging &&
            region.peers.every((peer) => fresh.includes(peer.storeId)) &&
            store.regionOfKey(region.range.end) !== undefined,
        )
      );
    })
  );
}
