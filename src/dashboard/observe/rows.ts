/** Regions and operators cut down to what the page draws. */
import { toHex } from '../../base/bytes.ts';
import { keyLabel } from '../../base/readable-key.ts';
import type { AdminPeer, OperatorInfo, RegionDetails } from '../../client/admin/admin-wire.ts';
import {
  type ChangeKind,
  END_OF_KEYS,
  type OperatorRow,
  type RegionRow,
  type ReplicaRole,
  SCHEDULING_PAUSED,
} from '../model.ts';

function roleOf(region: RegionDetails, { id, role }: AdminPeer): ReplicaRole {
  if (region.damagedPeerIds.includes(id)) {
    return 'damaged';
  }
  if (region.downPeers.some(({ peer }) => peer.id === id)) {
    return 'down';
  }
  if (region.leader?.id === id) {
    return 'leader';
  }
  if (role === 'learner') {
    return 'learner';
  }
  return region.pendingPeers.some((peer) => peer.id === id) ? 'pending' : 'follower';
}

export function regionRow(region: RegionDetails): RegionRow {
  const { start, end } = region.range;
  const mode = region.maintenance?.mode ?? 'available';
  return {
    id: region.id,
    start: toHex(start),
    end: end.length === 0 ? END_OF_KEYS : toHex(end),
    label: start.length === 0 ? '-inf' : keyLabel(start),
    replicas: region.peers.map((peer) => [peer.storeId, roleOf(region, peer)]),
    sizeBytes: region.sizeBytes,
    keys: region.keys,
    read: Math.round(region.bytesReadPerSecond),
    written: Math.round(region.bytesWrittenPerSecond),
    marks: [
      region.leader === undefined && 'no leader',
      ...(region.conditions ?? []),
      mode !== 'available' && mode,
      region.merging && 'merging',
      region.pause !== undefined && SCHEDULING_PAUSED,
      region.pinned && region.partition === undefined && 'pinned',
    ].filter((mark) => mark !== false),
    partition: region.partition,
    versionedFor: region.versionedFor,
  };
}

/** By the types of the steps, the first that fits: a merge may move replicas, and a move the lead. */
const KINDS: readonly (readonly [step: RegExp, kind: ChangeKind])[] = [
  [/merge/, 'merge'],
  [/split/, 'split'],
  [/learner|peer|joint|voter/, 'move'],
  [/leader/, 'leader'],
];

/** The detail of a step that adds a replica has the progress of its copy. */
const stepText = (step: OperatorInfo['steps'][number] | undefined): string =>
  step?.type === 'add-learner' && step.detail !== '' ? `${step.text} (${step.detail})` : (step?.text ?? '');

export function operatorRow(operator: OperatorInfo): OperatorRow {
  const { id, regionId, brief, status, phases, cancelable, finishedUnixMs, steps, desc, note } = operator;
  return {
    id,
    regionId,
    brief,
    status,
    phases,
    cancelable,
    finishedUnixMs,
    kind: KINDS.find(([step]) => steps.some(({ type }) => step.test(type)))?.[1] ?? 'state',
    isOpen: finishedUnixMs === undefined || operator.outcome === 'pending',
    startUnixMs: operator.startedUnixMs ?? operator.createdUnixMs ?? 0,
    why: [desc.startsWith('admin-') ? 'requested' : desc, note].filter(Boolean).join(': '),
    trouble: status === 'success' ? '' : operator.reason || (operator.lastRefusal?.message ?? ''),
    steps: steps.length,
    stepsDone: steps.filter(({ state }) => state === 'done' || state === 'skipped').length,
    currentStep: stepText(steps.find(({ current }) => current)),
  };
}
