/** The fast path on a follower: it stores entries that continue the log, and acknowledges them when they are durable. */
import type { WriteBatch } from '../../env/engine.ts';
import { acceptsAppends } from '../hibernation/hibernation.ts';
import { isDiskNotice, type ReplicaMsg } from '../messages.ts';
import { executeCommitted } from './execute.ts';
import { type FastPath, receivedEntry } from './fast-path.ts';
import { bytesAvailable } from './limits.ts';

/** Returns whether the fast path can handle all messages of this round. */
export function followerAccepts(path: FastPath, messages: readonly ReplicaMsg[]): boolean {
  let { last } = path.raft;
  for (const msg of messages) {
    if (isDiskNotice(msg)) {
      continue;
    }
    const message = path.raftMessageOf(msg);
    if (message === undefined || !path.raft.acceptsApp(message, last)) {
      return false;
    }
    last += message.entries.length;
  }
  return bytesAvailable(path) >= 0 && (!path.hibernation.isHibernating || acceptsAppends(path));
}

/** Handles accepted messages. */
export function handleOnFollower(path: FastPath, messages: readonly ReplicaMsg[], batch: WriteBatch): void {
  const before = path.raft.last;
  for (const msg of messages) {
    const message = path.raftMessageOf(msg);
    if (message !== undefined) {
      path.raft.onApp(message);
      for (const entry of message.entries) {
        path.storeEntry(batch, receivedEntry(entry));
      }
    }
  }
  if (path.raft.last > before) {
    path.storeRaftState(batch);
  } else {
    executeCommitted(path);
  }
}

/** Call this when more of the log has become durable. */
export function acknowledge(path: FastPath): void {
  path.send(path.leader, path.raft.appResp(path.pipeline.durable.appliedIndex));
}
