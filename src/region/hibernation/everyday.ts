/** The mail of a leader that does nothing but serve clients. Any other may begin something that needs heartbeats. */
import { MsgType } from '../../raft/types.ts';
import type { ReplicaMsg } from '../messages.ts';

export const isPlainlyApplied = (msg: ReplicaMsg): boolean => msg.type === 'applied' && msg.result.results.length === 0;

export function isEveryday(msg: ReplicaMsg): boolean {
  switch (msg.type) {
    case 'write':
    case 'read':
    case 'persisted':
    case 'raft-tick':
    case 'maintenance-tick':
    case 'pd-heartbeat-tick':
    case 'split-check-tick':
    case 'split-checked':
      return true;
    case 'peer-message': {
      const { body } = msg.message;
      return (
        body.type === 'raft' && (body.message.type === MsgType.AppResp || body.message.type === MsgType.HeartbeatResp)
      );
    }
    default:
      return isPlainlyApplied(msg);
  }
}

/** What such a leader sends. An entry that is no plain write shows when it is applied. */
export function isFollowing(msg: ReplicaMsg): boolean {
  const body = msg.type === 'peer-message' ? msg.message.body : undefined;
  return body?.type === 'raft'
    ? body.message.type === MsgType.App || body.message.type === MsgType.Heartbeat
    : body?.type === 'sleep';
}
