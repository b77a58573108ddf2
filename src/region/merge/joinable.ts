/** Whether two regions may be joined at all: what their descriptors alone say. */
import { areSiblings, findPeerOnStore, formatRegion, type Region } from '../../meta/region.ts';
import type { AdminRefusal } from '../messages.ts';

/** Two regions that touch, on the same stores with the same roles. */
export function checkJoinable(source: Region, target: Region): AdminRefusal | undefined {
  if (source.id === target.id) {
    return { code: 'MergeWithItself', message: `region ${source.id} cannot be merged into itself` };
  }
  if (!areSiblings(source, target)) {
    return {
      code: 'NotNeighbours',
      message: `regions ${formatRegion(source)} and ${formatRegion(target)} are not adjacent`,
    };
  }
  if (source.peers.length !== target.peers.length) {
    return {
      code: 'PeersNotAligned',
      message: `region ${source.id} has ${source.peers.length} peers, region ${target.id} has ${target.peers.length}`,
    };
  }
  for (const peer of source.peers) {
    const other = findPeerOnStore(target, peer.storeId);
    if (other === undefined || other.role !== peer.role) {
      return {
        code: 'PeersNotAligned',
        message: `region ${target.id} has no ${peer.role} on store ${peer.storeId} where region ${source.id} has one`,
      };
    }
  }
  return undefined;
}
