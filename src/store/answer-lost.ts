/** What is said for a request whose replica is not here, or not any more. */
import type { RegionError } from '../codec/region-error.ts';
import type { ReplicaMsg } from '../region/messages.ts';

/** Answers a request inside a message that no replica will handle. */
export function answerLost(msg: ReplicaMsg, error: RegionError): void {
  if (msg.type === 'write' || msg.type === 'read' || msg.type === 'admin') {
    msg.request.respond({ type: 'refused', error });
  }
}
