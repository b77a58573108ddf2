/** How stores, regions, operators and events look, in tables and in documents. Field names are API. */
import { formatBytes, formatMeasured, formatNumberOf } from '../../base/units.ts';
import type { KeyRange } from '../../base/key-range.ts';
import type {
  AdminPeer,
  AuditEntry,
  ClusterEvent,
  OperatorInfo,
  OperatorPhase,
  OperatorStep,
  Problem,
  RegionDetails,
  StepRefusal,
  StoreInfo,
  StorePause,
  SwitchInfo,
} from '../../client/admin/admin-wire.ts';
import { drainProgress, storeStates } from '../../client/admin/conditions.ts';
import { describeCopy } from '../../meta/replica-copy.ts';
import { type Column, amountColumn, rangeColumns } from '../output/table.ts';
import { type ListShape, type Section, type Single, section, sectionIfAny } from '../output/printer.ts';
import type { Session } from '../session.ts';
import { isPlainState, modeOf, stateObject, stateText } from './maintenance/state-text.ts';
import {
  type KeyFormat,
  boundsObject,
  formatAge,
  formatCount,
  formatEnd,
  formatStart,
  rangeText,
} from '../text-form.ts';
import { mergeObject, mergeSections } from './merge-shapes.ts';
import { storeName } from './store-name.ts';
import { VERSIONING_REASONS, versioningText } from '../../meta/versioning.ts';

export const timeText = (unixMs: number | undefined): string | undefined =>
  unixMs === undefined ? undefined : new Date(unixMs).toISOString();
const ageText = (ms: number | undefined): string => (ms === undefined ? 'never' : formatAge(ms));

/** Time between two moments of an operator or step; undefined while one of them has not come. */
const spanMs = (from: number | undefined, to: number | undefined): number | undefined =>
  from === undefined || to === undefined ? undefined : Math.max(0, to - from);

// -------------------------------------------------------------------------------------------------------- stores

const labelText = (store: StoreInfo): string =>
  Object.entries(store.labels)
    .map(([key, value]) => `${key}=${value}`)
    .join(',');

/** How far a clock is from cluster time. */
export const differenceText = (ms: number | undefined): string =>
  ms === undefined ? '?' : `${ms < 0 ? '-' : '+'}${formatAge(Math.abs(ms))}`;

const pauseWord = ({ unavailable }: StorePause): string => (unavailable === true ? 'unavailable' : 'paused');

export const STORE_SHAPE: ListShape<StoreInfo> = {
  kind: 'StoreList',
  columns: [
    { head: 'id', cell: (store) => store.id, align: 'right' },
    { head: 'address', cell: (store) => store.address },
    { head: 'state', cell: (store) => storeStates(store).join(', ') },
    { head: 'regions', cell: (store) => store.regionCount, align: 'right' },
    { head: 'leaders', cell: (store) => store.leaderCount, align: 'right' },
    {
      head: 'size',
      cell: (store) => formatMeasured(store.regionSizeBytes, store.unmeasuredRegions ?? 0),
      value: (store) => store.regionSizeBytes,
      align: 'right',
    },
    {
      head: 'used',
      cell: (store) => (store.capacityBytes === 0 ? 'unknown' : formatBytes(store.usedBytes)),
      value: (store) => store.usedBytes,
      align: 'right',
    },
    amountColumn('capacity', (store) => store.capacityBytes, formatMeasured),
    amountColumn('heartbeat', (store) => store.lastHeartbeatAgeMs, ageText),
    { head: 'name', cell: (store) => storeName(store) ?? '' },
    { ...amountColumn('clock', (store: StoreInfo) => store.clockDifferenceMs, differenceText), isWide: true },
    { head: 'engine', cell: ({ engine }) => engine ?? '', isWide: true },
    { head: 'version', cell: (store) => store.version, isWide: true },
    { head: 'status-address', cell: (store) => store.statusAddress, isWide: true },
    { head: 'labels', cell: labelText, isWide: true },
  ],
  toObject: storeObject,
  name: (store) => String(store.id),
};

export function storeObject(store: StoreInfo): Record<string, unknown> {
  return { ...store, startedAt: store.startUnixMs === 0 ? undefined : timeText(store.startUnixMs) };
}

/** Who lets the store rest, until when and why, and what it still leads. */
export const storePauseText = ({ by, untilUnixMs, reason, leadersLeft }: StorePause): string =>
  `by ${by} until ${timeText(untilUnixMs) ?? ''}${reason === '' ? '' : `: ${reason}`}${leadersLeft === 0 ? '' : `; still holds ${formatNumberOf(leadersLeft, 'leader')}`}`;

export function showStore(session: Session, store: StoreInfo): Promise<void> {
  session.io.onStore?.(store);
  const { storageError } = store;
  const isDraining = store.removal !== undefined && store.state !== 'removed';
  return session.printer.single({
    document: { kind: 'Store', ...storeObject(store) },
    name: String(store.id),
    fields: [
      { name: 'id', value: store.id },
      { name: 'address', value: store.address },
      { name: 'status address', value: store.statusAddress },
      { name: 'state', value: `${store.state}${store.isBusy ? ', busy' : ''}${store.isStopping ? ', stopping' : ''}` },
      {
        name: 'storage error',
        value:
          storageError &&
          `${storageError.reason}; for ${formatAge(storageError.forMs)}, ${storageError.attempts} attempts to reopen the database`,
      },
      { name: 'version', value: store.version },
      { name: 'engine', value: store.engine },
      { name: 'labels', value: labelText(store) },
      {
        name: 'settings',
        value: `${store.leadersEvicted ? 'leaders evicted, ' : ''}leader weight ${store.leaderWeight}, region weight ${store.regionWeight}, ${store.limitPerMinute === 0 ? 'no limit' : `${store.limitPerMinute} large replicas per minute`}`,
      },
      { name: 'settings version', value: store.settingsVersion },
      { name: 'draining', value: isDraining ? drainProgress(store, Date.now()).text : undefined },
      ...(store.pause === undefined ? [] : [{ name: pauseWord(store.pause), value: storePauseText(store.pause) }]),
      { name: 'last heartbeat', value: ageText(store.lastHeartbeatAgeMs) },
      { name: 'clock', value: `${differenceText(store.clockDifferenceMs)} from cluster time` },
      {
        name: 'regions',
        value: `${store.regionCount} (${formatNumberOf(store.leaderCount, 'leader')}, ${formatNumberOf(store.learnerCount, 'learner')}, ${store.pendingPeerCount} pending)`,
      },
      { name: 'region size', value: formatMeasured(store.regionSizeBytes, store.unmeasuredRegions ?? 0) },
      {
        name: 'disk',
        value:
          store.capacityBytes === 0
            ? 'unknown'
            : `${formatBytes(store.usedBytes)} used, ${formatBytes(store.availableBytes)} available of ${formatBytes(store.capacityBytes)}`,
      },
      {
        name: 'snapshots',
        value: `${store.sendingSnapshots} sending, ${store.receivingSnapshots} receiving, ${store.applyingSnapshots} applying`,
      },
    ],
    sections: [problemSection('Not removed yet because', store.blockers)],
  });
}

const PROBLEM_COLUMNS: readonly Column<Problem>[] = [
  { head: 'code', cell: (problem) => problem.code },
  { head: 'problem', cell: (problem) => problem.message },
  { head: 'next step', cell: (problem) => problem.hint },
];

export const PROBLEM_SHAPE: ListShape<Problem> = {
  kind: 'ProblemList',
  columns: PROBLEM_COLUMNS,
  toObject: (problem) => ({ ...problem }),
};

export const SWITCH_SHAPE: ListShape<SwitchInfo> = {
  kind: 'SwitchList',
  columns: [
    { head: 'name', cell: (one) => one.name },
    {
      head: 'state',
      cell: ({ enabled, offUntilUnixMs }) =>
        enabled ? 'on' : `off${offUntilUnixMs === undefined ? '' : ` until ${timeText(offUntilUnixMs) ?? ''}`}`,
    },
    { head: 'idle because', cell: (one) => one.idleReason },
    { head: 'what', cell: (one) => one.description },
    { head: 'version', cell: (one) => one.version, align: 'right', isWide: true },
  ],
  toObject: ({ offUntilUnixMs, ...rest }) => ({ ...rest, offUntil: timeText(offUntilUnixMs) }),
  name: (one) => one.name,
};

export const problemSection = (title: string, problems: readonly Problem[]): Section | undefined =>
  sectionIfAny(title, PROBLEM_COLUMNS, problems);

// -------------------------------------------------------------------------------------------------------- regions

/** `1*` marks the leader's store; roles other than voter are named. */
export function peersText(region: RegionDetails): string {
  return region.peers
    .map((peer) => {
      const isLeader = region.leader?.id === peer.id;
      return `${peer.storeId}${isLeader ? '*' : ''}${peer.role === 'voter' ? '' : `(${peer.role})`}`;
    })
    .join(',');
}

/** What keeps a region from being ordinary; empty when nothing does. */
function remarkText(region: RegionDetails): string {
  const counted = ({ length }: readonly unknown[], word: string): string | false => length > 0 && `${length} ${word}`;
  const remarks = [
    region.leader === undefined && 'no leader',
    region.conditions?.find((word) => word === 'no quorum'),
    region.merging && 'merging',
    region.partition === undefined ? region.pinned && 'pinned' : `Partition ${region.partition}`,
    region.pause !== undefined && 'paused',
    !isPlainState(region) && `maintenance: ${modeOf(region)}`,
    counted(region.downPeers, 'down'),
    counted(region.pendingPeers, 'pending'),
    counted(region.damagedPeerIds, 'corrupt'),
    region.operatorId !== undefined && `operator ${region.operatorId}`,
  ];
  return remarks.filter(Boolean).join(', ');
}

/** Open ends are null; `range` says the same in words. */
export function rangeObject(range: KeyRange, format: KeyFormat): Record<string, unknown> {
  return { ...boundsObject(range, format), range: rangeText(range, format) };
}

export function regionObject(region: RegionDetails, format: KeyFormat): Record<string, unknown> {
  const { id, range, leader, consistency, pause, maintenance: _, conditions: _conditions, ...rest } = region;
  return {
    id,
    ...rangeObject(range, format),
    leader: leader ?? null,
    ...rest,
    consistency:
      consistency === undefined
        ? null
        : { index: consistency.index, result: consistency.result, at: timeText(consistency.unixMs) },
    pause:
      pause === undefined
        ? null
        : {
            reason: pause.reason,
            by: pause.actor,
            since: timeText(pause.sinceUnixMs),
            until: timeText(pause.untilUnixMs),
            regionId: pause.regionId,
          },
    maintenance: stateObject(region),
  };
}

/** Who paused a region, until when and why. */
function pauseText(region: RegionDetails): string {
  const { pause } = region;
  if (pause === undefined) {
    // `pause` concerns only scheduling, but "no" would be misleading for a region that refuses all requests.
    return ['paused', 'unavailable'].includes(modeOf(region)) ? 'yes, for maintenance' : 'no';
  }
  const until = pause.untilUnixMs === undefined ? 'until it is resumed' : `until ${timeText(pause.untilUnixMs) ?? ''}`;
  return `by ${pause.actor} ${until}${pause.reason === '' ? '' : `: ${pause.reason}`}`;
}

/** When the replicas were compared, and with what result. */
export function consistencyText({ consistency }: RegionDetails): string {
  return consistency === undefined
    ? 'not compared yet'
    : `${consistency.result} at log index ${consistency.index}, ${timeText(consistency.unixMs) ?? ''}`;
}

/** For `ctl check consistency`. */
export function consistencyShape(format: KeyFormat): ListShape<RegionDetails> {
  return {
    kind: 'ConsistencyList',
    columns: [
      { head: 'region', cell: (region) => region.id, align: 'right' },
      { head: 'range', cell: (region) => rangeText(region.range, format) },
      { head: 'result', cell: (region) => region.consistency?.result ?? 'not compared yet' },
      { head: 'index', cell: (region) => region.consistency?.index ?? '', align: 'right' },
      { head: 'compared', cell: (region) => timeText(region.consistency?.unixMs) ?? '' },
      {
        head: 'damaged',
        cell: (region) =>
          region.peers
            .filter((peer) => region.damagedPeerIds.includes(peer.id))
            .map((peer) => `peer ${peer.id} on store ${peer.storeId}`)
            .join(', '),
      },
    ],
    toObject: (region) => regionObject(region, format),
    name: (region) => String(region.id),
  };
}

export function regionShape(format: KeyFormat): ListShape<RegionDetails> {
  return {
    kind: 'RegionList',
    columns: [
      { head: 'id', cell: (region) => region.id, align: 'right' },
      ...rangeColumns(format, (region: RegionDetails) => region.range),
      { head: 'stores', cell: peersText },
      amountColumn('size', (region) => region.sizeBytes, formatMeasured),
      {
        head: 'keys',
        cell: (region) => (region.sizeBytes === 0 ? 'unknown' : formatCount(region.keys)),
        value: (region) => region.keys,
        align: 'right',
      },
      { head: 'epoch', cell: (region) => `${region.epoch.confVer}:${region.epoch.version}` },
      { head: 'remarks', cell: remarkText },
      { head: 'term', cell: (region) => region.term, align: 'right', isWide: true },
      {
        ...amountColumn('written/s', (region: RegionDetails) => region.bytesWrittenPerSecond, formatBytes),
        isWide: true,
      },
      { ...amountColumn('read/s', (region: RegionDetails) => region.bytesReadPerSecond, formatBytes), isWide: true },
      { ...amountColumn('reported', (region: RegionDetails) => region.lastReportAgeMs, ageText), isWide: true },
      {
        head: 'versioned',
        cell: (region) =>
          region.versionedFor === undefined ? 'no' : versioningText(region.versionedFor, region.timestampReason),
        isWide: true,
      },
    ],
    toObject: (region) => regionObject(region, format),
    name: (region) => String(region.id),
  };
}

const peerColumns = (region: RegionDetails): readonly Column<AdminPeer>[] => [
  { head: 'peer', cell: (peer) => peer.id, align: 'right' },
  { head: 'store', cell: (peer) => peer.storeId, align: 'right' },
  { head: 'role', cell: (peer) => `${peer.role}${region.leader?.id === peer.id ? ', leader' : ''}` },
  { head: 'state', cell: (peer) => peerState(region, peer) },
];

function peerState(region: RegionDetails, { id, storeId }: AdminPeer): string {
  const down = region.downPeers.find(({ peer }) => peer.id === id);
  const copy = region.copies?.find((one) => one.storeId === storeId);
  if (region.damagedPeerIds.includes(id)) {
    return 'corrupt, not serving';
  }
  if (down !== undefined) {
    return `down for ${formatAge(down.downSeconds * 1000)}`;
  }
  return region.pendingPeers.some((peer) => peer.id === id)
    ? `catching up${copy ? `: ${describeCopy(copy)}` : ''}`
    : 'ok';
}

/** Prints a region, selected by its id or by a key, with its peers and neighbors. */
export async function showRegion(session: Session, which: number | { readonly key: Uint8Array }): Promise<void> {
  const { region, previous, next } = await (await session.admin()).region(which, session.limits());
  const neighbors = [previous, next].filter((one) => one !== undefined);
  session.io.onRegion?.(region, neighbors);
  const format = session.options.keyFormat;
  const neighbour = (other: RegionDetails | undefined): string =>
    other === undefined ? 'none' : `${other.id} ${rangeText(other.range, format)}`;
  await session.printer.single({
    document: {
      kind: 'Region',
      ...regionObject(region, format),
      previousId: previous?.id ?? null,
      nextId: next?.id ?? null,
    },
    name: String(region.id),
    fields: [
      { name: 'id', value: region.id },
      { name: 'start', value: formatStart(region.range.start, format) },
      { name: 'end', value: formatEnd(region.range.end, format) },
      { name: 'epoch', value: `conf_ver ${region.epoch.confVer}, version ${region.epoch.version}` },
      {
        name: 'leader',
        value:
          region.leader === undefined
            ? 'none'
            : `peer ${region.leader.id} on store ${region.leader.storeId}, term ${region.term}`,
      },
      {
        name: 'size',
        value:
          region.sizeBytes === 0
            ? 'unknown'
            : `${formatBytes(region.sizeBytes)}, ${formatNumberOf(region.keys, 'key')}`,
      },
      {
        name: 'traffic',
        value: `${formatBytes(region.bytesWrittenPerSecond)}/s written, ${formatBytes(region.bytesReadPerSecond)}/s read`,
      },
      {
        name: 'merging',
        value: region.merging ? 'yes, writes wait until the merge is committed or rolled back' : 'no',
      },
      { name: 'operator', value: region.operatorId ?? 'none' },
      {
        name: 'pinned',
        value: region.partition === undefined ? (region.pinned ? 'yes' : 'no') : `by Partition ${region.partition}`,
      },
      { name: 'paused', value: pauseText(region) },
      {
        name: 'versioned',
        value:
          region.versionedFor === undefined
            ? 'no'
            : `yes: ${VERSIONING_REASONS[region.versionedFor]}${region.timestampReason === undefined ? '' : ` (reason: ${region.timestampReason})`}`,
      },
      { name: 'maintenance', value: stateText(region) },
      { name: 'consistency', value: consistencyText(region) },
      { name: 'reported', value: ageText(region.lastReportAgeMs) },
      { name: 'left neighbor', value: neighbour(previous) },
      { name: 'right neighbor', value: neighbour(next) },
    ],
    sections: [section('Peers', peerColumns(region), region.peers)],
  });
}

// ------------------------------------------------------------------------------------------------------ operators

/** The phase or step in progress, or the last finished one of an ended operator. */
function currentPhase(operator: OperatorInfo): Pick<OperatorPhase, 'name' | 'title' | 'state'> | undefined {
  const phases =
    operator.phases.length > 0
      ? operator.phases
      : operator.steps.map((step) => ({ name: step.type, state: step.state }));
  const current = phases.find((phase) => phase.state === 'running' || phase.state === 'failed');
  return current ?? phases.findLast((phase) => phase.state === 'done') ?? phases[0];
}

export const phaseTitle = (phase: Pick<OperatorPhase, 'name' | 'title'> | undefined): string =>
  phase?.title ?? phase?.name ?? '';

const tookMs = (operator: OperatorInfo, nowUnixMs: number): number | undefined =>
  spanMs(operator.startedUnixMs ?? operator.createdUnixMs, operator.finishedUnixMs ?? nowUnixMs);

const reasonText = (operator: OperatorInfo): string => {
  const why = operator.reason === '' ? operator.reasonCode : operator.reason;
  return why === '' ? operator.note : why;
};

/** Replaces the times of a step or a phase with the fields that documents have. */
function timedObject(stage: OperatorStep | OperatorPhase): Record<string, unknown> {
  const { startedUnixMs, finishedUnixMs, ...rest } = stage;
  return {
    ...rest,
    startedAt: timeText(startedUnixMs),
    finishedAt: timeText(finishedUnixMs),
    tookMs: spanMs(startedUnixMs, finishedUnixMs),
  };
}

export function refusalObject({ unixMs, ...refusal }: StepRefusal): Record<string, unknown> {
  return { ...refusal, at: timeText(unixMs) };
}

export function operatorObject(operator: OperatorInfo): Record<string, unknown> {
  const { createdUnixMs, startedUnixMs, finishedUnixMs, steps, phases, lastRefusal, merge: _, ...rest } = operator;
  return {
    ...rest,
    lastRefusal: lastRefusal === undefined ? null : refusalObject(lastRefusal),
    createdAt: timeText(createdUnixMs),
    startedAt: timeText(startedUnixMs),
    finishedAt: timeText(finishedUnixMs),
    tookMs: spanMs(startedUnixMs, finishedUnixMs),
    steps: steps.map(timedObject),
    phases: phases.map(timedObject),
  };
}

export function operatorShape(nowUnixMs: number): ListShape<OperatorInfo> {
  return {
    kind: 'OperatorList',
    columns: [
      { head: 'id', cell: (operator) => operator.id, align: 'right' },
      { head: 'region', cell: (operator) => operator.regionId, align: 'right' },
      { head: 'what', cell: (operator) => operator.brief },
      { head: 'status', cell: (operator) => operator.status },
      {
        head: 'phase',
        cell: (operator) => phaseTitle(currentPhase(operator)),
        value: (operator) => currentPhase(operator)?.name ?? '',
      },
      amountColumn('time', (operator) => tookMs(operator, nowUnixMs), textOr),
      { head: 'reason', cell: reasonText },
      { head: 'made-by', cell: (operator) => operator.desc, isWide: true },
      { head: 'priority', cell: (operator) => operator.priority, isWide: true },
      { head: 'created', cell: (operator) => timeText(operator.createdUnixMs) ?? '', isWide: true },
    ],
    toObject: operatorObject,
    name: (operator) => String(operator.id),
  };
}

const STEP_COLUMNS: readonly Column<OperatorStep>[] = [
  { head: '', cell: (step) => (step.current ? '>' : ' ') },
  { head: 'step', cell: (step) => step.text },
  { head: 'state', cell: (step) => step.state },
  { head: 'time', cell: (step) => textOr(spanMs(step.startedUnixMs, step.finishedUnixMs)), align: 'right' },
  { head: 'sent', cell: (step) => step.sends, align: 'right' },
  { head: 'detail', cell: (step) => step.detail },
];

const textOr = (ms: number | undefined): string => (ms === undefined ? '' : formatAge(ms));

/** `store 2 refused LogGapTooLarge 3 times: …` */
export const refusalText = ({ storeId, code, count, message }: StepRefusal): string =>
  `store ${storeId} refused ${code}${count > 1 ? ` ${count} times` : ''}: ${message}`;

const PHASE_COLUMNS: readonly Column<OperatorPhase>[] = [
  { head: 'phase', cell: phaseTitle },
  { head: 'state', cell: (phase) => phase.state },
  { head: 'time', cell: (phase) => textOr(spanMs(phase.startedUnixMs, phase.finishedUnixMs)), align: 'right' },
  { head: 'detail', cell: (phase) => phase.detail },
];

export function operatorSingle(operator: OperatorInfo, nowUnixMs: number, format: KeyFormat): Single {
  const { merge, lastRefusal } = operator;
  const isOpen = operator.status === 'running' || operator.status === 'created';
  return {
    document: { kind: 'Operator', ...operatorObject(operator), ...(merge && { merge: mergeObject(merge, format) }) },
    name: String(operator.id),
    fields: [
      { name: 'id', value: operator.id },
      { name: 'what', value: operator.brief },
      {
        name: 'region',
        value:
          operator.relatedRegionId === undefined
            ? operator.regionId
            : `${operator.regionId}, with ${operator.relatedRegionId}`,
      },
      { name: 'created by', value: operator.desc },
      { name: 'status', value: operator.status },
      { name: 'outcome', value: operator.outcome },
      { name: 'stores', value: merge?.summary },
      { name: 'reason', value: reasonText(operator) },
      { name: 'last refusal', value: lastRefusal && refusalText(lastRefusal) },
      { name: 'next step', value: operator.hint || (isOpen ? (lastRefusal?.hint ?? '') : '') },
      { name: 'created', value: timeText(operator.createdUnixMs) ?? '' },
      { name: 'time', value: textOr(tookMs(operator, nowUnixMs)) },
      { name: 'time limit', value: formatAge(operator.timeoutMs) },
      { name: 'cancelable', value: operator.cancelable ? 'yes' : 'no' },
    ],
    sections: [
      sectionIfAny('Phases', PHASE_COLUMNS, operator.phases),
      ...(merge === undefined ? [] : mergeSections(merge, format)),
      section('Steps', STEP_COLUMNS, operator.steps),
    ],
  };
}

// --------------------------------------------------------------------------------------------------------- events

const authorText = ({ actor, certificate = actor }: Pick<AuditEntry, 'actor' | 'certificate'>): string =>
  certificate === actor ? actor : `${actor} (certificate ${certificate})`;

export const EVENT_SHAPE: ListShape<ClusterEvent> = {
  kind: 'EventList',
  columns: [
    { head: 'time', cell: (event) => timeText(event.unixMs) ?? '' },
    { head: 'type', cell: (event) => event.type },
    { head: 'event', cell: (event) => event.message },
    { head: 'by', cell: authorText },
    { head: 'reason', cell: (event) => event.reason },
    { head: 'sequence', cell: ({ sequence }) => (sequence === 0 ? '' : sequence), align: 'right', isWide: true },
    { head: 'audit', cell: (event) => event.auditSequence ?? '', align: 'right', isWide: true },
  ],
  // What an earlier lead noted has a number in the audit log alone.
  toObject: ({ unixMs, sequence, ...event }) => ({
    sequence: sequence === 0 ? undefined : sequence,
    ...event,
    time: timeText(unixMs),
  }),
  name: ({ sequence, auditSequence }) => (sequence === 0 ? `audit-${auditSequence}` : String(sequence)),
};

export const AUDIT_SHAPE: ListShape<AuditEntry> = {
  kind: 'AuditLog',
  columns: [
    { head: 'sequence', cell: (entry) => entry.sequence, align: 'right' },
    { head: 'time', cell: (entry) => timeText(entry.unixMs) ?? '' },
    { head: 'by', cell: authorText },
    { head: 'what', cell: (entry) => entry.message },
    { head: 'reason', cell: (entry) => entry.reason },
    { head: 'type', cell: (entry) => entry.type, isWide: true },
    { head: 'region', cell: (entry) => entry.regionId ?? '', align: 'right', isWide: true },
    { head: 'store', cell: (entry) => entry.storeId ?? '', align: 'right', isWide: true },
    { head: 'operator', cell: (entry) => entry.operatorId ?? '', align: 'right', isWide: true },
  ],
  toObject: ({ unixMs, ...entry }) => ({ ...entry, time: timeText(unixMs) }),
  name: (entry) => String(entry.sequence),
};
