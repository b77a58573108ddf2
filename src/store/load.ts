/**
 * Restart: reads every region record and decides what to bring back. Nothing is started here. A log
 * that contradicts its own apply state stops the store: acknowledged data has disappeared.
 */
import { assert } from '../base/assert.ts';
import type { RegionId } from '../base/ids.ts';
import { KeyMap } from '../base/key-map.ts';
import { Slab } from '../base/slab.ts';
import {
  INIT_LOG_INDEX,
  type ApplyState,
  type MergeState,
  type PeerState,
  type RaftLocalState,
} from '../codec/store-record.ts';
import { CorruptionError, type Engine } from '../env/engine.ts';
import { findPeerOnStore, type Peer, type Region } from '../meta/region.ts';
import { initialRaftState } from '../region/log/storage.ts';
import { finishTruncation, raftStates, readEntry } from '../storage/raft-log.ts';
import { applyStates, listRegionStates, wipeReplica } from '../storage/region-records.ts';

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
  for await (const page of listRegionStates(engine)) {
    const first = peers.length;
    const tombstones: Region[] = [];
    for (const record of page) {
      const { id } = record.region;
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
      ...peers.slice(first).map((peer) => finishTruncation(engine, peer.region.id, peer.applyState.truncatedIndex)),
    ]);
  }
  return { peers, merged };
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

function loadLog(engine: Engine, region: RegionId, peer: Peer): { raftState: RaftLocalState; applyState: ApplyState } {
  const applyState = applyStates.read(engine, region);
  if (applyState === undefined) {
    throw new CorruptionError(`the apply state of region ${region} is missing`, { region });
  }
  let raftState = raftStates.read(engine, region);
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
    if (commitIndex === truncatedIndex || readEntry(engine, region, commitIndex)?.term !== commitTerm) {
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
  const state = await raftStates.load(engine, tombstone.id);
  const isOfNewer =
    state !== undefined && state.lastIndex === 0 && tombstone.peers.every((peer) => peer.id < state.peerId);
  if (!isOfNewer) {
    await wipeReplica(engine, tombstone.id);
  }
}
