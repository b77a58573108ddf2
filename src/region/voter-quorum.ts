/** Applies Raft's quorum rule to the descriptor of a region, for decisions that are made outside the Raft core. */
import { isInJointState, type Peer, type Region } from '../meta/region.ts';
import { majorityOf } from '../raft/index.ts';

/** Returns whether a majority of the voters agrees, in both halves of a joint configuration. */
export const hasVoterQuorum = (region: Region, agrees: (peer: Peer) => boolean): boolean =>
  winsHalf(region, 'incoming-voter', agrees) && (!isInJointState(region) || winsHalf(region, 'demoting-voter', agrees));

function winsHalf({ peers }: Region, jointRole: Peer['role'], agrees: (peer: Peer) => boolean): boolean {
  let voters = 0;
  let votes = 0;
  for (const peer of peers) {
    if (peer.role === 'voter' || peer.role === jointRole) {
      voters++;
      votes += Number(agrees(peer));
    }
  }
  return votes >= majorityOf(voters);
}
