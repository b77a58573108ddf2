/** A quiet leader that records its effects, for tests of the rules of merges, membership changes and snapshots. */
import type { Peer, PeerRole, Region } from '../../../src/meta/region.ts';
import { Merge } from '../../../src/region/merge/state.ts';
import type { AdminOutcome, AdminRequest } from '../../../src/region/messages.ts';
import { refusalOf } from '../../../src/region/refusal.ts';
import { StoreMeta } from '../../../src/region/region-map.ts';
import type { Replica } from '../../../src/region/replica.ts';
import { Aborted, voter } from '../../support/store-harness.ts';
import { type Partly, patch, stub } from '../../support/stubs.ts';
import { quietReplica, type ReplicaChange } from './quiet-replica.ts';

export interface RecordedReplica {
  readonly replica: Replica;
  /** Returns the arguments of each call of a method. */
  readonly calls: (method: string) => unknown[][];
  /** Returns a request whose outcome is added to `answers`, as `ok` or as the code of its refusal. */
  readonly request: (more?: Partly<AdminRequest>) => AdminRequest;
  readonly answers: readonly string[];
}

export const NOW_MS = 10_000;

/** Returns the peers 11, 12 and so on, on the stores 1, 2 and so on. */
export const peersAs = (...roles: readonly PeerRole[]): Peer[] => roles.map((role, i) => voter(11 + i, 1 + i, role));

export interface Position {
  readonly match?: number;
  readonly committed?: number;
  readonly state?: string;
  readonly recentActive?: boolean;
  readonly pendingSnapshot?: number;
}

/** Sets the progress of the followers 12, 13 and so on. By default, they have the whole log, which ends at 10. */
export function followersAt(...positions: readonly Position[]): ReplicaChange {
  const usual = { match: 10, committed: 10, state: 'replicate', recentActive: true };
  return { node: { progress: () => [{}, ...positions].map((position, i) => ({ id: 11 + i, ...usual, ...position })) } };
}

export function recordedReplica(...changes: readonly ReplicaChange[]): RecordedReplica {
  const recorded: Record<string, unknown[][]> = {};
  const returning = (result: unknown, ...names: string[]): object =>
    Object.fromEntries(
      names.map((name) => [
        name,
        (...args: unknown[]) => {
          (recorded[name] ??= []).push(args);
          return result;
        },
      ]),
    );
  const noting = (...names: string[]): object => returning(undefined, ...names);
  const { replica, calls } = quietReplica('leader', {
    log: noting('debug', 'info', 'warn'),
    merge: new Merge(undefined),
    snapshots: { generating: { type: 'none' } },
    ending: { life: { type: 'active' } },
    upkeep: {},
    consistency: { divergent: new Set() },
    contacts: noting('follow'),
    lease: noting('forbid', 'suspect', 'expire'),
    size: noting('forget', 'set'),
    envelope: () => ({}),
    node: {
      ...noting('ping', 'transferLeader', 'applyConfChange', 'reportSnapshot'),
      ...returning({ type: 'proposed', index: 11, term: 6 }, 'propose', 'proposeConfChange'),
      ...returning(4, 'pollMembers'),
      hasAnswered: () => true,
      firstIndex: 6,
      pendingSnapshotIndex: 0,
    },
    ctx: {
      storeId: 1,
      meta: new StoreMeta(),
      claims: noting('of', 'forSnapshot', 'release'),
      engine: noting('getSync'),
      clock: { ...returning(1, 'setTimer', 'clearTimer'), monoMs: () => NOW_MS, wallMs: () => NOW_MS },
      router: { ...returning(true, 'toReplica', 'toApply', 'hasApply'), ...noting('replicaOf', 'registerApply') },
      transport: noting('sendSnapshot'),
      recentWrites: noting('noteSnapshot'),
      snapshots: { ...noting('dropOf'), take: () => ({}) },
      workers: noting('discardStaged', 'isCleaning', 'isInstalling', 'startCleaning', 'installSnapshot'),
      abort: (reason: string) => {
        throw new Aborted(reason);
      },
    },
  });
  changes.forEach((change) => patch(replica, change));
  const answers: string[] = [];
  const respond = (outcome: AdminOutcome): void =>
    void answers.push(outcome.type === 'ok' ? 'ok' : refusalOf(outcome).code);
  return {
    replica,
    answers,
    calls: (method) => recorded[method] ?? calls[method] ?? [],
    request: (more) => stub({ respond, ...more }),
  };
}

/** Adds regions to the map of the replica's store. */
export function addRegions({ ctx: { meta } }: Replica, ...regions: readonly Region[]): void {
  for (const region of regions) {
    meta.regions.set(region.id, region);
    meta.insertRange(region);
  }
}
