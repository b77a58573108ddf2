/** Decodes a committed entry. */
import { assert } from '../../base/assert.ts';
import type { RaftCommand } from '../../codec/command.ts';
import { decodeRaftCommand } from '../../codec/raft-records.ts';
import { decodeConfChangeV2 } from '../../raft/conf-change.ts';
import { EntryType, type ConfChangeV2, type Entry } from '../../raft/types.ts';

export type Payload =
  | { readonly type: 'noop' }
  | { readonly type: 'command'; readonly command: RaftCommand }
  | { readonly type: 'conf-change'; readonly confChange: ConfChangeV2; readonly command: RaftCommand | undefined };

/** @throws RecordError or another error for an entry that a newer version wrote */
export function decodePayload(entry: Entry): Payload {
  if (entry.type === EntryType.ConfChangeV2) {
    const confChange = decodeConfChangeV2(entry.data);
    const command = confChange.context.length === 0 ? undefined : decodeRaftCommand(confChange.context);
    return { type: 'conf-change', confChange, command };
  }
  assert(entry.type === EntryType.Normal, 'an entry has a type that is never proposed', { type: entry.type });
  return entry.data.length === 0 ? { type: 'noop' } : { type: 'command', command: decodeRaftCommand(entry.data, true) };
}
