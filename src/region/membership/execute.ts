/** Executes a membership change: the new descriptor, or the tombstone of a replica that is not a member any more. */
import { assert } from '../../base/assert.ts';
import { peerId } from '../../base/ids.ts';
import type { AdminCommand } from '../../codec/command.ts';
import { buriedRegion, findPeer } from '../../meta/region.ts';
import type { ConfChangeV2 } from '../../raft/types.ts';
import { putNormal, putRegion } from '../../storage/region-records.ts';
import { type AdminResult, type AdminInput, applied, refusedBy } from '../apply/admin-execution.ts';
import { changePeers } from './change-peers.ts';

/** A conf change entry: `command` came in its context. */
export function execChangePeer(
  input: AdminInput,
  command: Extract<AdminCommand, { type: 'change-peer' }>,
  confChange: ConfChangeV2,
): AdminResult {
  const changed = changePeers(input.region, command.changes);
  if (changed.type === 'refused') {
    return refusedBy(changed.refusal);
  }
  const { region } = changed;
  // A replica that removes itself leaves a tombstone at once: after a crash nobody would be there to finish its end.
  const self = findPeer(input.region, peerId(input.peerId));
  assert(self !== undefined, 'a membership change is applied by a peer that is not a member', { peer: input.peerId });
  if (findPeer(region, self.id) === undefined) {
    putRegion(input.batch, { state: 'tombstone', region: buriedRegion(region, self), mergeState: undefined });
  } else {
    putNormal(input.batch, region);
  }
  return applied(input, {
    region,
    result: {
      type: 'change-peer',
      index: input.entry.index,
      confChange,
      changes: command.changes,
      region,
      applied: true,
    },
  });
}
