/** What an operator asks of the real PD: splits, merges, moves, and changes of its schedulers. */
import { compareBytes } from '../../../src/base/bytes.ts';
import { isBeforeEnd } from '../../../src/base/key-range.ts';
import type { Region } from '../../../src/meta/region.ts';
import { splitPoints, toBytes } from '../full-clients.ts';
import type { Action } from './faults.ts';
import { pick } from './host.ts';
import type { RealPdNemesis } from './real-pd.ts';

export const SWITCHES = [
  'scheduling',
  'joint-state-checker',
  'learner-checker',
  'replica-checker',
  'merge-checker',
  'balance-leader',
  'balance-region',
] as const;

/** Returns false if the action is of another kind. */
export function askPd(nemesis: RealPdNemesis, action: Action): boolean {
  const { cluster, admin } = nemesis;
  const { kind, a, b, c, forMs } = action;
  const regions = cluster.ledRegions();
  const region = pick(regions, b);
  const peer = pick(region?.peers ?? [], c);
  // An action that finds nothing to act on is left out.
  const ask = (request: Promise<unknown> | undefined | false): true => {
    if (request) {
      nemesis.ask(kind, request);
    }
    return true;
  };
  switch (kind) {
    case 'split':
      return ask(regions.length < cluster.config.regionsMax && split(nemesis, regions, action));
    case 'merge': {
      const next = region && regions[regions.indexOf(region) + 1];
      const [source, target] = c % 2 === 0 ? [region, next] : [next, region];
      return ask(source && target && admin.mergeRegions({ source: source.id, target: target.id }));
    }
    case 'retarget':
      return ask(retarget(nemesis, regions, action));
    case 'transfer':
      return ask(region && peer && admin.transferLeader(region.id, peer.storeId));
    case 'move':
    case 'learner': {
      const stores = [...cluster.machines.values()].map(({ storeId }) => storeId);
      const free = stores.filter((id) => id !== 0 && region?.peers.every(({ storeId }) => storeId !== id));
      const toStore = pick(free, a);
      if (region === undefined || peer === undefined || toStore === undefined) {
        return true;
      }
      return kind === 'move'
        ? ask(admin.moveRegion(region.id, { fromStore: peer.storeId, toStore }))
        : ask(admin.addPeer(region.id, toStore, { learner: true }));
    }
    case 'remove-peer': {
      // Only a surplus replica goes, because the checkers would blame PD for a region with too few.
      const surplus = region?.peers.find(({ role }) => role === 'learner') ?? peer;
      return ask(region && surplus && region.peers.length > 3 && admin.removePeer(region.id, surplus.storeId));
    }
    case 'cancel':
      return ask(admin.operators().then((all) => (all.length > 0 ? admin.cancelOperator(pick(all, a)!.id) : null)));
    case 'switch': {
      const name = pick(SWITCHES, a)!;
      const request = admin.setSwitch(name, false);
      nemesis.switchRequests.push(request);
      nemesis.later(forMs, () => void admin.setSwitch(name, true).catch(() => undefined));
      return ask(request);
    }
    case 'transfer-pd':
      return ask(admin.transferPlacementLeader());
    case 'repeat-order':
      nemesis.say({ kind, forMs: 0 }, 'old commands of PD arrive again');
      cluster.replayCommands(1 + (b % 6));
      return true;
    default:
      return false;
  }
}

function split({ config, admin }: RealPdNemesis, regions: readonly Region[], { b, c }: Action) {
  const points = splitPoints(config).map(toBytes);
  const key = pick(points, c)!;
  const owner = regions.findLast(({ range }) => compareBytes(range.start, key) <= 0);
  const further = points
    .filter((other) => owner !== undefined && compareBytes(other, key) > 0 && isBeforeEnd(other, owner.range.end))
    .sort(compareBytes)
    .slice(0, b % 3 === 0 ? 1 + (b % 2) : 0);
  return owner && admin.splitRegion(owner.id, [key, ...further], { force: owner.maintenance !== undefined });
}

/** Changes a region that may be the target of a merge in flight. */
function retarget({ cluster, admin }: RealPdNemesis, regions: readonly Region[], { b, c }: Action) {
  const replicas = [...cluster.machines.values()].flatMap(({ store }) => store?.status() ?? []);
  const source = regions.findIndex(({ id }) => replicas.some((s) => s.region.id === id && s.state === 'merging'));
  const target = source < 0 ? undefined : (regions[source + (b % 2 === 0 ? 1 : -1)] ?? regions[source + 1]);
  return (
    target &&
    (c % 2 === 0 ? admin.splitRegion(target.id, []) : admin.transferLeader(target.id, pick(target.peers, c)!.storeId))
  );
}
