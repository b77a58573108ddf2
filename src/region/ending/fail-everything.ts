/** The last answers of a replica. */
import type { RegionError } from '../../codec/region-error.ts';
import { refuseReads } from '../read/read.ts';
import type { Replica } from '../replica.ts';
import { refuseSplits } from '../split/propose.ts';
import { refuseWrites } from '../write/propose.ts';
import { refuseQueued } from '../txn/queue.ts';

/** Answers everything that waits inside a replica that dies, or whose store stops. */
export function failEverything(replica: Replica, error: RegionError): void {
  for (const item of replica.held.takeAll()) {
    item.request.request.respond({ type: 'refused', error });
  }
  refuseQueued(replica, error);
  refuseWrites(replica, error);
  for (const proposal of replica.proposals.takeAll()) {
    proposal.complete({ type: 'region-removed' });
  }
  refuseReads(replica, error);
  refuseSplits(replica, error);
  replica.epochChecker?.reset(0);
}
