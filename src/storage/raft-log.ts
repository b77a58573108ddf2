/** The Raft log and the hard state of each replica. Ranges of indexes include both ends. */
import { logIndex, type RegionId } from '../base/ids.ts';
import { encodeEntry, encodeRaftLocalState } from '../codec/put-records.ts';
import { decodeEntry, decodeRaftLocalState } from '../codec/raft-records.ts';
import type { RaftLocalState } from '../codec/store-record.ts';
import { raftLogKey, raftLogRange, raftStateKey } from '../engine/keyspace.ts';
import type { Engine, WriteBatch } from '../env/engine.ts';
import type { Entry } from '../raft/types.ts';
import { deleteRanges } from './pages.ts';
import { recordKind, type RecordKind } from './record-kind.ts';

/** The hard state and the last index. */
export const raftStates: RecordKind<RegionId, RaftLocalState> = recordKind(
  raftStateKey,
  encodeRaftLocalState,
  decodeRaftLocalState,
);

/** @returns the bytes that it takes */
export function putEntry(batch: WriteBatch, region: RegionId, entry: Entry): number {
  const key = raftLogKey(region, logIndex(entry.index));
  const stored = encodeEntry(entry);
  batch.put(key, stored);
  return key.length + stored.length;
}

export function readEntry(engine: Engine, region: RegionId, index: number): Entry | undefined {
  const bytes = engine.getSync(raftLogKey(region, logIndex(index)));
  return bytes && decodeEntry(bytes);
}

export function deleteEntries(batch: WriteBatch, region: RegionId, first: number, last: number): void {
  for (let index = first; index <= last; index++) {
    batch.del(raftLogKey(region, logIndex(index)));
  }
}

/** A truncation deletes the oldest entries first, so if a crash has left any, it has left the one at `truncatedIndex`. */
export async function finishTruncation(engine: Engine, region: RegionId, truncatedIndex: number): Promise<void> {
  if (engine.getSync(raftLogKey(region, logIndex(truncatedIndex))) !== undefined) {
    await deleteRanges(engine, [raftLogRange(region, logIndex(0), logIndex(truncatedIndex + 1))]);
  }
}

export const estimateLogBytes = (engine: Engine, region: RegionId, first: number, last: number): Promise<number> =>
  engine.approximateSize(raftLogRange(region, logIndex(first), logIndex(last + 1)));
