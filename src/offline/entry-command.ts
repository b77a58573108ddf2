/** Decodes the command in a stored log entry. */
import type { RaftCommand } from '../codec/command.ts';
import { decodeRaftCommand } from '../codec/raft-records.ts';
import { RecordError } from '../codec/record.ts';
import { tryDecodeConfChangeV2 } from '../raft/conf-change.ts';
import { type Entry, EntryType } from '../raft/types.ts';

/** The command in an entry: undefined for the no-op of a new leader and for what leaves a joint configuration. @throws RecordError */
export function commandOf(entry: Entry): RaftCommand | undefined {
  if (entry.type === EntryType.Normal) {
    return entry.data.length === 0 ? undefined : decodeRaftCommand(entry.data);
  }
  const change = tryDecodeConfChangeV2(entry.data);
  if (change === undefined) {
    throw new RecordError('the membership change cannot be decoded');
  }
  return change.context.length === 0 ? undefined : decodeRaftCommand(change.context);
}
