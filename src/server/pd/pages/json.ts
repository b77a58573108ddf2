/**
 * What the placement service knows, in the words of PD's HTTP pages: sizes of regions in MiB, keys in hexadecimal
 * digits, durations and sizes of stores as text. Fields whose figures nobody measures here are left out.
 */
import { toHex } from '../../../base/bytes.ts';
import { MIB } from '../../../base/units.ts';
import type { Peer, PeerRole } from '../../../meta/region.ts';
import type { RegionInfo } from '../../../pd/cluster/region-info.ts';
import { isPaused, settingsOf, type StoreInfo } from '../../../pd/cluster/store-info.ts';
import type { PlacementConfig } from '../../../pd/defaults.ts';
import type { Member } from '../../../pd/replication/membership.ts';
import type { PdNode } from '../../../pd/pd-node.ts';
import type { Operator } from '../../../pd/schedule/operator/operator.ts';
import { describeStep } from '../../../pd/schedule/operator/step.ts';
import type { Scheme } from '../config.ts';
import { urlOf } from '../discovery-service.ts';

export type Json = Readonly<Record<string, unknown>>;

/** Releases of PD that programs compare with. */
export const VERSION = 'v8.5.0';

/** PD leaves out what is empty. */
const ifAny = (name: string, value: unknown): Json =>
  value === 0 || value === '' || value === false || (Array.isArray(value) && value.length === 0)
    ? {}
    : { [name]: value };

const mib = (bytes: number): number => (bytes === 0 ? 0 : Math.max(1, Math.round(bytes / MIB)));
const SIZE_UNITS = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB'];

/** `93.13GiB` */
export function sizeText(bytes: number): string {
  let rest = bytes;
  let unit = 0;
  for (; rest >= 1024 && unit < SIZE_UNITS.length - 1; unit++) {
    rest /= 1024;
  }
  return `${Number(rest.toPrecision(4))}${SIZE_UNITS[unit]}`;
}

/** `1h30m0s`, `50ms` */
export function durationText(ms: number): string {
  const seconds = ms / 1000;
  if (seconds < 1) {
    return `${ms}ms`;
  }
  const hours = Math.floor(seconds / 3600);
  const minutes = Math.floor((seconds % 3600) / 60);
  const rest = `${Number((seconds % 60).toFixed(3))}s`;
  return hours > 0 ? `${hours}h${minutes}m${rest}` : minutes > 0 ? `${minutes}m${rest}` : rest;
}

const timeText = (wallMs: number): string => new Date(wallMs).toISOString();

export const memberJson = (member: Member, scheme: Scheme): Json => ({
  name: member.name,
  member_id: member.id,
  peer_urls: [urlOf(member, scheme)],
  client_urls: [urlOf(member, scheme)],
});

const ROLES: Readonly<Record<PeerRole, { readonly role: number; readonly name: string }>> = {
  voter: { role: 0, name: 'Voter' },
  learner: { role: 1, name: 'Learner' },
  'incoming-voter': { role: 2, name: 'IncomingVoter' },
  'demoting-voter': { role: 3, name: 'DemotingVoter' },
};

const peerJson = ({ id, storeId, role }: Peer): Json => ({
  id,
  store_id: storeId,
  ...ifAny('role', ROLES[role].role),
  role_name: ROLES[role].name,
  ...ifAny('is_learner', role === 'learner'),
});

export const hexKey = (key: Uint8Array): string => toHex(key).toUpperCase();

/** PD counts bytes from one report to the next, which are a minute apart. */
const REPORT_SECONDS = 60;

export const regionJson = (info: RegionInfo): Json => ({
  id: info.region.id,
  start_key: hexKey(info.region.range.start),
  end_key: hexKey(info.region.range.end),
  epoch: { conf_ver: info.region.epoch.confVer, version: info.region.epoch.version },
  peers: info.region.peers.map(peerJson),
  leader: info.leader === undefined ? { role_name: '' } : peerJson(info.leader),
  ...ifAny(
    'down_peers',
    info.downPeers.map(({ peer, downSeconds }) => ({ down_seconds: downSeconds, peer: peerJson(peer) })),
  ),
  ...ifAny('pending_peers', info.pendingPeers.map(peerJson)),
  written_bytes: info.bytesWrittenPerSecond * REPORT_SECONDS,
  read_bytes: info.bytesReadPerSecond * REPORT_SECONDS,
  approximate_size: mib(info.sizeBytes),
  approximate_keys: info.keys,
});

const STATES = {
  up: { state: 0, name: 'Up' },
  offline: { state: 1, name: 'Offline' },
  tombstone: { state: 2, name: 'Tombstone' },
} as const;
const LIVENESS = { up: 'Up', disconnected: 'Disconnected', down: 'Down' } as const;

export const stateOf = (info: StoreInfo): number => STATES[info.record.store.state].state;

export function storeJson(
  info: StoreInfo,
  node: PdNode,
  now: { readonly monoMs: number; readonly wallMs: number },
): Json {
  const { store } = info.record;
  const { tree } = node.placement.cluster;
  const liveness = node.placement.cluster.liveness(store.id, now.monoMs) ?? 'down';
  const { leaderWeight, regionWeight, leadersEvicted } = settingsOf(info);
  const { stats } = info;
  const sets = tree.ofStore(store.id);
  const startMs = store.startTimestamp * 1000;
  const heartbeatMs = now.wallMs - (now.monoMs - info.seenAtMs);
  return {
    store: {
      id: store.id,
      address: store.address,
      ...ifAny('state', stateOf(info)),
      ...ifAny(
        'labels',
        store.labels.map(({ key, value }) => ({ key, value })),
      ),
      version: store.version,
      ...ifAny('status_address', store.statusAddress),
      start_timestamp: store.startTimestamp,
      state_name: store.state === 'up' ? LIVENESS[liveness] : STATES[store.state].name,
    },
    status: {
      capacity: sizeText(stats?.capacityBytes ?? 0),
      available: sizeText(stats?.availableBytes ?? 0),
      used_size: sizeText(stats?.usedBytes ?? 0),
      leader_count: sets.leaders.size,
      leader_weight: leaderWeight,
      region_count: sets.peers.size,
      region_weight: regionWeight,
      region_size: mib(tree.sizeOfStoreBytes(store.id)),
      ...ifAny('learner_count', sets.learners.size),
      ...ifAny('pending_peer_count', sets.pending.size),
      ...ifAny('sending_snap_count', stats?.sendingSnapshots ?? 0),
      ...ifAny('receiving_snap_count', stats?.receivingSnapshots ?? 0),
      ...ifAny('is_busy', stats?.isBusy ?? false),
      ...ifAny('pause_leader_transfer_in', leadersEvicted || isPaused(info)),
      ...(stats === undefined
        ? {}
        : {
            start_ts: timeText(startMs),
            last_heartbeat_ts: timeText(heartbeatMs),
            uptime: durationText(Math.max(0, Math.round((heartbeatMs - startMs) / 1000)) * 1000),
          }),
    },
  };
}

export const scheduleJson = (config: PlacementConfig): Json => ({
  'max-snapshot-count': config.storeSnapshotsMax,
  'max-pending-peer-count': config.storePendingPeersMax,
  'max-merge-region-size': mib(config.mergeSourceSizeMaxBytes),
  'max-merge-region-keys': config.mergeSourceKeysMax,
  'split-merge-interval': durationText(config.splitMergeIntervalMs),
  'patrol-region-interval': durationText(config.patrolIntervalMs),
  'max-store-down-time': durationText(config.storeDownMs),
  'leader-schedule-limit': config.leaderScheduleLimit,
  'region-schedule-limit': config.regionScheduleLimit,
  'replica-schedule-limit': config.replicaScheduleLimit,
  'merge-schedule-limit': config.mergeScheduleLimit,
  'low-space-ratio': config.lowSpaceRatio,
  'scheduler-max-waiting-operator': config.waitingPerMakerMax,
  'enable-joint-consensus': String(config.jointConsensus),
  'default-store-limit': { 'add-peer': config.storeLimitPerMinute, 'remove-peer': config.storeLimitPerMinute },
});

export const replicationJson = (config: PlacementConfig): Json => ({
  'max-replicas': config.maxReplicas,
  'location-labels': config.locationLabels.join(','),
  'enable-placement-rules': 'true',
});

/** One line, as PD describes operators. */
export function operatorText(operator: Operator): string {
  const { maker, brief, kinds, regionId, epoch, created, startedWallMs, currentIndex, steps } = operator;
  const started = startedWallMs === 0 ? 'not yet' : timeText(startedWallMs);
  const plan = steps.map((step, i) => `${i}:{${describeStep(step)}}`).join(', ');
  return (
    `${maker} {${brief}} (kind:${kinds.join(',')}, region:${regionId}(${epoch.version}, ${epoch.confVer}), ` +
    `createAt:${timeText(created.wallMs)}, startAt:${started}, currentStep:${currentIndex}, ` +
    `size:${mib(operator.sizeBytes)}, steps:[${plan}], timeout:[${durationText(operator.timeoutMs)}])`
  );
}

export const operatorJson = (operator: Operator): Json => ({
  desc: operator.maker,
  brief: operator.brief,
  region_id: operator.regionId,
  region_epoch: { conf_ver: operator.epoch.confVer, version: operator.epoch.version },
  kind: operator.kinds.join(','),
  timeout: durationText(operator.timeoutMs),
  status: operator.status,
});
