/**
 * Restart: reads every region record and decides what to bring back. Nothing is started here. A log
 * that contradicts its own apply state stops the store: acknowledged data has disappeared.
 */
import { assert } from '../base/assert.ts';
import { logIndex, type RegionId } from '../base/ids.ts';
import { KeyMap } from '../base/key-map.ts';
import { Slab } from '../base/slab.ts';
import { decodeApplyState, decodeEntry, decodeRaftLocalState, decodeRegionLocalState } from '../codec/raft-records.ts';
import {
  INIT_LOG_INDEX,
  type ApplyState,
  type MergeState,
  type PeerState,
  type RaftLocalState,
} from '../codec/store-record.ts';
import { CorruptionError, type Engine } from '../env/engine.ts';
import {
  applyStateKey,
  raftLogKey,
  raftLogRange,
  raftStateKey,
  regionIdOfStateKey,
  regionLocalRange,
  regionStateRange,
} from '../engine/keyspace.ts';
import { findPeerOnStore, type Peer, type Region } from '../meta/region.ts';
import { initialRaftState } from '../region/log/storage.ts';

/** Records read per page. */
const PAGE_RECORDS = 512;
/** Left-over log entries deleted per batch. */
const DELETE_BATCH_MAX = 1024;

export interface LoadedPeer {
  readonly state: Exclude<PeerState, 'tombstone'>;
  readonly region: Region;
  readonly peer: Peer;
  readonly raftState: RaftLocalState;
  readonly applyState: ApplyState;
  readonly mergeState: MergeState | undefined;
}

export interface LoadedStore {
  readonly peers: readonly LoadedPeer[];
  /** source -> target of merges this store took part in. */
  readonly merged: ReadonlyMap<RegionId, RegionId>;
}

export async function loadRegions(engine: Engine, storeId: number): Promise<LoadedStore> {
  const peers: LoadedPeer[] = [];
  const merged = new Map<RegionId, RegionId>();
  const borders = new KeyMap<Uint8Array>();
  const slab = new Slab();
  let range = regionStateRange();
  for (;;) {
    const page = await engine.scan({ range, limit: PAGE_RECORDS });
    const first = peers.length;
    const tombstones: Region[] = [];
    for (const [key, value] of page.entries) {
      const id = regionIdOfStateKey(key);
      const record = decodeRegionLocalState(value);
      if (record.state === 'tombstone') {
        if (record.mergeState !== undefined) {
          merged.set(id, record.mergeState.target.id);
        }
        tombstones.push(record.region);
        continue;
      }
      const peer = findPeerOnStore(record.region, storeId as Peer['storeId']);
      assert(peer !== undefined, 'a live region record does not list this store', { region: id, storeId });
      shareBorders(record.region.range, borders, slab);
      const { raftState, applyState } = loadLog(engine, id, peer);
      peers.push({
        state: record.state,
        region: record.region,
        peer,
        raftState,
        applyState,
        mergeState: record.mergeState,
      });
    }
    await Promise.all([
      ...tombstones.map((region) => wipeLeftovers(engine, region)),
      ...peers.slice(first).map((peer) => finishCut(engine, peer)),
    ]);
    const last = page.entries[page.entries.length - 1];
    if (!page.more || last === undefined) {
      return { peers, merged };
    }
    range = { start: afterKey(last[0]), end: range.end };
  }
}

/**
 * A byte string of its own takes 200 bytes however short it is: neighbours get the same one, in memory that all share.
 * @param range just decoded
 */
function shareBorders(range: { start: Uint8Array; end: Uint8Array }, known: KeyMap<Uint8Array>, slab: Slab): void {
  for (const side of ['start', 'end'] as const) {
    let key = known.get(range[side]);
    if (key === undefined) {
      key = slab.take(range[side].length);
      key.set(range[side]);
      known.set(key, key);
    }
    range[side] = key;
  }
}

/** What is cut off a log is deleted from its beginning: if a crash has left anything, then the entry at the cut. */
async function finishCut(engine: Engine, { region, applyState: { truncatedIndex } }: LoadedPeer): Promise<void> {
  if (engine.getSync(raftLogKey(region.id, logIndex(truncatedIndex))) !== undefined) {
    await deleteRange(engine, raftLogRange(region.id, logIndex(0), logIndex(truncatedIndex + 1)));
  }
}

function afterKey(key: Uint8Array): Uint8Array {
  const out = new Uint8Array(key.length + 1);
  out.set(key);
  return out;
}

function loadLog(engine: Engine, region: RegionId, peer: Peer): { raftState: RaftLocalState; applyState: ApplyState } {
  const applyBytes = engine.getSync(applyStateKey(region));
  if (applyBytes === undefined) {
    throw new CorruptionError(`the apply state of region ${region} is missing`, { region });
  }
  const applyState = decodeApplyState(applyBytes);
  const raftBytes = engine.getSync(raftStateKey(region));
  let raftState = raftBytes === undefined ? undefined : decodeRaftLocalState(raftBytes);
  if (raftState === undefined || raftState.lastIndex < INIT_LOG_INDEX || raftState.peerId !== peer.id) {
    // A split wrote the region; its first Raft state was not written before the crash.
    raftState = initialRaftState(peer.id, raftState);
  }
  const { commitIndex, commitTerm, appliedIndex, truncatedIndex, truncatedTerm } = applyState;
  const commit = Math.max(raftState.commit, commitIndex, appliedIndex);
  if (raftState.lastIndex < commit || raftState.lastIndex < truncatedIndex) {
    throw new CorruptionError(
      `the log of region ${region} ends at ${raftState.lastIndex}, but ${commit} is committed: acknowledged data is missing`,
      { region, lastIndex: raftState.lastIndex, commit },
    );
  }
  if (commitIndex > truncatedIndex || (commitIndex === truncatedIndex && commitTerm !== truncatedTerm)) {
    const bytes =
      commitIndex === truncatedIndex ? undefined : engine.getSync(raftLogKey(region, logIndex(commitIndex)));
    if (bytes === undefined || decodeEntry(bytes).term !== commitTerm) {
      throw new CorruptionError(
        `log entry ${commitIndex} of region ${region} is not the committed one of term ${commitTerm}`,
        {
          region,
          commitIndex,
          commitTerm,
        },
      );
    }
  }
  return { raftState: { ...raftState, commit }, applyState };
}

/**
 * What a crash during destruction left of a dead replica's log. The raft state may belong to somebody else by now: a
 * newer replica of the region that has voted and waits for its first snapshot. Its promises must survive.
 */
async function wipeLeftovers(engine: Engine, tombstone: Region): Promise<void> {
  const bytes = await engine.get(raftStateKey(tombstone.id));
  const state = bytes === undefined ? undefined : decodeRaftLocalState(bytes);
  const isOfNewer =
    state !== undefined && state.lastIndex === 0 && tombstone.peers.every((peer) => peer.id < state.peerId);
  if (!isOfNewer) {
    await deleteRange(engine, regionLocalRange(tombstone.id));
  }
}

async function deleteRange(engine: Engine, range: { start: Uint8Array; end: Uint8Array }): Promise<void> {
  for (;;) {
    const page = await engine.scan({ range, limit: DELETE_BATCH_MAX, keysOnly: true });
    if (page.entries.length === 0) {
      return;
    }
    const batch = engine.createBatch();
    for (const [key] of page.entries) {
      batch.del(key);
    }
    await engine.write(batch);
    if (!page.more) {
      return;
    }
  }
}
