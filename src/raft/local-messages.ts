/** What a member sends to the threads that store and apply for it, and what they answer. */
import { EMPTY_BYTES } from '../base/bytes.ts';
import { newMessage } from './message.ts';
import type { Raft } from './raft.ts';
import { type Entry, LOCAL_APPEND_THREAD, LOCAL_APPLY_THREAD, type Message, MsgType, type Snapshot } from './types.ts';

/**
 * Says that everything unstable now is durable. It names the last log position, not that of its own batch: after a
 * change of term earlier responses are ignored, and this one then attests the whole tail.
 */
export function storageAppendResp(r: Raft, snapshot: Snapshot | null): Message {
  const m = newMessage(MsgType.StorageAppendResp, r.id, LOCAL_APPEND_THREAD, r.term);
  if (r.log.unstable.length > 0) {
    m.index = r.log.lastIndex;
    m.logTerm = r.log.lastTerm;
  }
  m.snapshot = snapshot;
  return m;
}

export function storageApply(id: number, entries: readonly Entry[]): Message {
  const m = newMessage(MsgType.StorageApply, LOCAL_APPLY_THREAD, id, 0);
  m.entries = entries;
  m.responses = [storageApplyResp(id, entries)];
  return m;
}

export function storageApplyResp(id: number, entries: readonly Entry[]): Message {
  const m = newMessage(MsgType.StorageApplyResp, id, LOCAL_APPLY_THREAD, 0);
  m.entries = entries;
  m.context = EMPTY_BYTES;
  return m;
}
