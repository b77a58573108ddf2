/**
 * The only judge of a store's health. `docs/operating/troubleshooting.md` has the table of states.
 *
 *   heartbeats, clients' complaints ──► judgeStores ──► one state for each store ──► schedulers, `ctl check`, metrics, dashboard
 *                                        ▲       │                               └─► the targets of stores that shed leaders
 *                                        └history┘
 */
import { exponentialMs } from '../../base/backoff.ts';
import type { StoreId } from '../../base/ids.ts';
import {
  BUSY_CPU_PERCENT,
  HEALTH_MEMORY_MS,
  LATE_MS,
  LeaderRank,
  SLOW_FACTOR,
  type StoreObservation,
} from '../../meta/store-health.ts';
import type { PlacementConfig } from '../defaults.ts';
import { absentMs, isPaused, livenessOf, type StoreInfo, type StoreLiveness } from './store-info.ts';

/** A symptom must last this long. It is well above a single stall, and above the longest pause between two attempts to connect. */
const CONFIRM_MS = 8_000;
/** A relapse needs one heartbeat less. Otherwise a delay near the limit would be confirmed only at times, and leaders would keep moving. */
const RELAPSE_MS = 3_000;
/** Starvation ends after a gap of this length, so that occasional stalls of a busy machine do not add up to a report. */
const STARVATION_GAP_MS = 3_000;
/** Slow syncs are confirmed sooner, because the store has measured every one of them. */
const SLOW_DISK_MS = 5_000;
/** A store that sends less than this cannot fill a link that is fit for a cluster. */
const FULL_LINK_BYTES_MIN = 50_000;
/** A store sends far more than another one if it sends this many times as much. */
const TRAFFIC_FACTOR = 2;
const CPU_HINT = 'check its CPU quota and its network';
const PROBATION_MIN_MS = 20_000;
const PROBATION_MAX_MS = 600_000;
const CRASH_LOOP_RESTARTS = 3;
/** A report may still say that a store lacks PD for this long after its link works again. */
const CUT_OFF_MS = 3_000;
/** A store that hears nothing from another one for this long has missed many of its store-to-store heartbeats. */
const WITNESSED_SILENCE_MS = 3_000;

type Absence = 'down' | 'disk-failed' | 'disconnected';
type State = Absence | 'unreachable' | 'slow' | 'flapping' | 'shedding' | 'recovering' | 'partly-reachable' | 'healthy';

/** The effects of each state: the code that `ctl check` reports, and the store's rank. A store with a rank gets no optional leaders. */
const STATES: Record<State, Pick<StoreHealth, 'code' | 'rank'>> = {
  down: { code: 'StoreDown', rank: LeaderRank.unfit },
  'disk-failed': { code: 'StorageError', rank: LeaderRank.unfit },
  disconnected: { code: 'StoreDisconnected', rank: LeaderRank.unfit },
  unreachable: { code: 'StoreUnreachable', rank: LeaderRank.unfit },
  slow: { code: 'StoreSlow', rank: LeaderRank.unfit },
  flapping: { code: 'StoreFlapping', rank: LeaderRank.unstable },
  shedding: { code: undefined, rank: LeaderRank.unfit },
  recovering: { code: undefined, rank: LeaderRank.unstable },
  'partly-reachable': { code: 'StoreUnreachable', rank: undefined },
  healthy: { code: undefined, rank: undefined },
};

/** The codes of stores that run and report to PD. */
export const IMPAIRED_CODES: ReadonlySet<unknown> = new Set(['StoreSlow', 'StoreFlapping', 'StoreUnreachable']);

/** The evidence continues a sentence that begins with the store. */
type Verdict = readonly [state: State, evidence: string, hint?: string];

type Cause = readonly [evidence: string, hint: string];

/** What one judgment passes to the next. Only the crashes outlive a restart of the store. */
interface History {
  readonly incarnation: number | undefined;
  readonly crashesAtMs: readonly number[];
  readonly isStopExpected: boolean;
  /** When PD first saw each symptom that is still present. */
  delayedSinceMs?: number | undefined;
  severedSinceMs?: number | undefined;
  starvedSinceMs?: number | undefined;
  unreachableSinceMs?: number | undefined;
  /** When the store last had a fault that explains why clients complain. */
  absentAtMs: number;
  /** When the store last was slow or shed its leaders, and how often that began again after a probation. */
  faults?: { readonly lastMs: number; readonly episodes: number };
  slowness?: Cause | undefined;
  /** The highest rate at which it has lately sent on one link. It no longer counts once the store has become slow itself. */
  peak?: { readonly bytesPerSecond: number; readonly atMs: number };
}

export interface StoreHealth {
  readonly state: State;
  readonly evidence: string;
  readonly hint: string;
  readonly code:
    | 'StorageError'
    | 'StoreDown'
    | 'StoreDisconnected'
    | 'StoreUnreachable'
    | 'StoreSlow'
    | 'StoreFlapping'
    | undefined;
  readonly rank: number | undefined;
  /** Whether PD moves its leaders away. */
  readonly isEvicted: boolean;
  readonly history: Readonly<History>;
}

/** What a store and one that reports to PD have seen of each other. */
interface Link {
  readonly other: StoreInfo;
  readonly theirs: StoreObservation;
  readonly ours: StoreObservation;
}

interface Subject {
  readonly id: StoreId;
  readonly info: StoreInfo;
  readonly links: readonly Link[];
  /** The observations of its current incarnation. */
  readonly seen: readonly StoreObservation[];
  /** How much longer than at their best its round trips take, for every observer. Distance is therefore no delay. */
  readonly delayMs: number | undefined;
  /** The rate on its busiest link. */
  readonly sentBytesPerSecond: number;
  readonly history: History;
  readonly nowMs: number;
}

const probationMs = (episodes: number): number => exponentialMs(PROBATION_MIN_MS, episodes - 1, PROBATION_MAX_MS);
const seconds = (ms: number): string => `${Math.round(ms / 1000)} s`;
const idOf = (info: StoreInfo): StoreId => info.record.store.id;
const named = (links: readonly Link[]): string =>
  `${links.length === 1 ? 'store' : 'stores'} ${links.map(({ other }) => idOf(other)).join(', ')}`;

/** Returns the highest value that more than half of the values reach. */
const ofMajority = (values: readonly number[]): number =>
  values.toSorted((a, b) => b - a)[Math.floor(values.length / 2)] ?? 0;

/** Returns the state of each store. It changes none of its arguments, and reads no clock. */
export function judgeStores(
  stores: readonly StoreInfo[],
  before: ReadonlyMap<StoreId, StoreHealth>,
  config: PlacementConfig,
  nowMs: number,
): Map<StoreId, StoreHealth> {
  const members = stores.filter(({ record }) => record.store.state !== 'tombstone');
  const observers = members.filter((info) => livenessOf(info, config, nowMs) === 'up');
  const byId = new Map<number, StoreInfo>(observers.map((info) => [idOf(info), info]));
  const subjects = members.map((info) => subjectOf(info, byId, before.get(idOf(info))?.history, nowMs));
  const judge = (subject: Subject): StoreHealth => {
    const { history } = subject;
    const absent = absence(subject, observers, config);
    const cut = brokenLinks(subject, before);
    const unstable = crashLoop(subject) ?? instability(subject);
    const slow = slowness(subject, subjects);
    history.absentAtMs = (absent ?? unstable) === undefined ? history.absentAtMs : nowMs;
    history.unreachableSinceMs = cut?.[0] === 'unreachable' ? (history.unreachableSinceMs ?? nowMs) : undefined;
    const verdicts = [absent, cut, slow, unstable, complaints(subject)].filter((one) => one !== undefined);
    const [state, evidence, hint = ''] = verdicts.find(([one]) => STATES[one].code) ??
      verdicts[0] ?? ['healthy', 'is healthy'];
    const ranks = verdicts.flatMap(([one]) => STATES[one].rank ?? []);
    const rank = ranks.length > 0 ? Math.max(...ranks) : undefined;
    const isEvicted = verdicts.some(([one]) => one === 'slow' || one === 'flapping');
    return { state, evidence, hint, code: STATES[state].code, rank, isEvicted, history };
  };
  return new Map(subjects.map((subject) => [subject.id, judge(subject)]));
}

/** A store that most other stores cannot reach is as absent as one that sends no heartbeats, and is down after the same time. */
export function judgedLiveness(
  info: StoreInfo,
  health: StoreHealth | undefined,
  config: PlacementConfig,
  nowMs: number,
): StoreLiveness {
  const reported = livenessOf(info, config, nowMs);
  const sinceMs = health?.history.unreachableSinceMs;
  if (sinceMs === undefined || reported === 'down') {
    return reported;
  }
  return nowMs - sinceMs >= config.storeDownMs ? 'down' : 'disconnected';
}

/**
 * Whether the store's heartbeat is overdue, and every store that still reports has lost it too. Either fact alone can be the fault
 * of one link. This is known before the store counts as disconnected, so it is for reports and not for decisions.
 */
export function isLostToAll(info: StoreInfo, stores: () => readonly StoreInfo[], nowMs: number): boolean {
  const isOverdue = ({ seenAtMs }: StoreInfo): boolean => nowMs - seenAtMs >= CONFIRM_MS;
  if (!isOverdue(info)) {
    return false;
  }
  const seen = stores()
    .filter((other) => !isOverdue(other))
    .flatMap(({ stats }) => stats?.health?.observations.find(({ storeId }) => storeId === idOf(info)) ?? []);
  return seen.length > 0 && seen.every(({ silentMs }) => silentMs >= WITNESSED_SILENCE_MS);
}

function subjectOf(
  info: StoreInfo,
  observers: Map<number, StoreInfo>,
  old: History | undefined,
  nowMs: number,
): Subject {
  const { health, isStopping, storageError } = info.stats ?? {};
  const links = (health?.observations ?? []).flatMap((ours) => {
    const other = observers.get(ours.storeId);
    const theirs = other?.stats?.health?.observations.find(({ storeId }) => storeId === idOf(info));
    return other === undefined || theirs === undefined ? [] : [{ other, theirs, ours }];
  });
  const incarnation = health?.incarnation;
  const seen = links.map(({ theirs }) => theirs).filter((one) => one.incarnation === incarnation);
  // A busy store lets messages wait, so only its fastest answers say something about its line.
  const isBusy = observers.has(idOf(info)) && (health?.cpuPercent ?? 0) >= BUSY_CPU_PERCENT;
  const delays = seen.flatMap(({ fastestMs, typicalMs = 0, baselineMs }) =>
    fastestMs === undefined ? [] : (isBusy ? fastestMs : typicalMs) - (baselineMs ?? fastestMs),
  );
  const isStopExpected = isStopping === true || storageError !== undefined || isPaused(info);
  const crashesAtMs = old?.incarnation === undefined || old.isStopExpected ? [] : [...old.crashesAtMs, nowMs];
  const history: History =
    old !== undefined && old.incarnation === incarnation
      ? { ...old, isStopExpected }
      : { incarnation, isStopExpected, crashesAtMs: crashesAtMs.slice(-CRASH_LOOP_RESTARTS), absentAtMs: nowMs };
  const delayMs = delays.length > 0 ? Math.min(...delays) : undefined;
  const sentBytesPerSecond = Math.max(0, ...links.map(({ ours }) => ours.sentBytesPerSecond ?? 0));
  const { bytesPerSecond = 0, atMs = nowMs } = history.peak ?? {};
  if (sentBytesPerSecond >= bytesPerSecond || history.slowness !== undefined || nowMs - atMs > HEALTH_MEMORY_MS) {
    history.peak = { bytesPerSecond: sentBytesPerSecond, atMs: nowMs };
  }
  return { id: idOf(info), info, links, seen, delayMs, sentBytesPerSecond, history, nowMs };
}

function absence(
  { id, info, nowMs }: Subject,
  observers: readonly StoreInfo[],
  config: PlacementConfig,
): Verdict | undefined {
  const failed = info.stats?.storageError;
  const silentMs = nowMs - info.seenAtMs;
  if (failed?.isDamage === true) {
    const hint = `check its disk, remove it with "braid ctl store drain ${id} --destroyed", and start an empty store`;
    return ['down', `has corrupt files and does not serve requests: ${failed.reason}`, hint];
  }
  if (failed !== undefined && silentMs < config.storeDisconnectedMs) {
    const evidence = `has been unable to use its disk for ${seconds(absentMs(info, nowMs))}: ${failed.reason}`;
    const hint = `check the disk of store ${id}; the store recovers automatically when the disk works again`;
    return ['disk-failed', evidence, hint];
  }
  const liveness = livenessOf(info, config, nowMs);
  const state = liveness === 'down' ? 'down' : 'disconnected';
  if (observers.some((one) => one.seenAtMs >= info.seenAtMs + CUT_OFF_MS && one.stats?.storesWithoutPd?.includes(id))) {
    const hint = `check the network between store ${id} and PD; its leaders move to other voters meanwhile`;
    return [state, 'is running and reaches other stores, but cannot reach PD', hint];
  }
  const isClosed = info.stats?.isClosed === true;
  const evidence = isClosed
    ? 'is unavailable: its database is closed'
    : `has been unreachable for ${seconds(silentMs)}`;
  const hint = isPaused(info)
    ? `it is paused; after it restarts, run: braid ctl maintenance resume --store ${id}`
    : `check the process and the network of store ${id}`;
  return liveness === 'up' ? undefined : [state, evidence, hint];
}

function brokenLinks(
  { id, info, links, history, nowMs }: Subject,
  before: ReadonlyMap<StoreId, StoreHealth>,
): Verdict | undefined {
  // Both ends must repeat that they hear nothing, because a store that returns can reach PD before it reaches the others.
  const silent = links.filter(({ ours, theirs }) => Math.min(ours.silentMs, theirs.silentMs) >= CONFIRM_MS);
  const sinceMs = history.severedSinceMs ?? nowMs;
  history.severedSinceMs = silent.length > 0 ? sinceMs : undefined;
  const severed = silent.filter(({ other }) => Math.min(info.seenAtMs, other.seenAtMs) - sinceMs >= CONFIRM_MS);
  const fails = (one: StoreObservation, of: StoreInfo): boolean =>
    one.unreachableMs >= CONFIRM_MS && one.incarnation === of.stats?.health?.incarnation;
  const inbound = links.filter(({ theirs }) => fails(theirs, info));
  const outbound = links.filter(({ ours, other }) => fails(ours, other));
  const hint = `check the firewall, the routes and the advertised address of store ${id}`;
  const findings = [
    [inbound, `cannot be reached by ${named(inbound)}, although its own messages arrive`],
    [outbound, `cannot connect to ${named(outbound)}, although messages from there arrive`],
    [severed, `reaches PD, but has no connection to or from ${named(severed)}`],
  ] as const;
  const most = findings.find(([some]) => 2 * some.length > links.length && (some === inbound || some.length > 1));
  // Single links are reported late, because further reports may show that the store at their other end is unreachable.
  const isUnexplained = ({ other, ours, theirs }: Link): boolean =>
    Math.max(ours.unreachableMs, theirs.unreachableMs, theirs.silentMs - CONFIRM_MS) >= 3 * CONFIRM_MS &&
    before.get(idOf(other))?.state !== 'unreachable';
  const few = findings.find(([some]) => some.some(isUnexplained));
  return most === undefined ? few && ['partly-reachable', few[1], hint] : ['unreachable', most[1], hint];
}

/** A crash loop ends when the store has run for as long as its last crashes took together. */
function crashLoop({ id, history: { crashesAtMs }, nowMs }: Subject): Verdict | undefined {
  const lastMs = crashesAtMs[CRASH_LOOP_RESTARTS - 1] ?? Infinity;
  const spanMs = lastMs - (crashesAtMs[0] ?? 0);
  const evidence = `is in a crash loop: it restarted ${CRASH_LOOP_RESTARTS} times in ${seconds(spanMs)} without a shutdown`;
  return spanMs < HEALTH_MEMORY_MS && nowMs - lastMs < Math.max(PROBATION_MIN_MS, spanMs)
    ? ['flapping', evidence, `check the log and the memory limit of store ${id}`]
    : undefined;
}

/** The observers count the outages, so a new PD leader knows them too. */
function instability({ seen }: Subject): Verdict | undefined {
  const lapses = ofMajority(seen.map((one) => Math.max(1, one.lapses, one.outages)));
  const leftMs = ofMajority(seen.map(({ stableMs = Infinity }) => probationMs(lapses) - stableMs));
  if (leftMs <= 0) {
    return undefined;
  }
  const probation = `must stay connected for another ${seconds(leftMs)}`;
  const evidence = `is flapping: the other stores have lost it at least ${lapses} times, and it ${probation}`;
  return ofMajority(seen.map(({ outages }) => outages)) < 2 && lapses < 4
    ? ['recovering', `has had an outage, and ${probation}`]
    : ['flapping', evidence, 'check its network, and whether its machine freezes'];
}

function slowness(subject: Subject, all: readonly Subject[]): Verdict | undefined {
  const { info, history, nowMs } = subject;
  const delay = confirmedDelay(subject, all) ?? slowDisk(subject, all);
  const { shedAgoMs = Infinity, wasStarved = false } = info.stats?.health ?? {};
  const shedAtMs = info.seenAtMs - shedAgoMs;
  const lastMs = delay === undefined ? shedAtMs : nowMs;
  const old = history.faults ?? { lastMs: -Infinity, episodes: 1 };
  if (lastMs > old.lastMs) {
    const episodes = old.episodes + Number(lastMs - old.lastMs >= probationMs(old.episodes));
    const isFirst = lastMs - old.lastMs >= HEALTH_MEMORY_MS;
    history.faults = { lastMs, episodes: isFirst ? 1 : episodes };
  }
  const faults = history.faults ?? old;
  const leftMs = faults.lastMs + probationMs(faults.episodes) - nowMs;
  history.starvedSinceMs =
    wasStarved && shedAgoMs < STARVATION_GAP_MS ? (history.starvedSinceMs ?? shedAtMs) : undefined;
  const isStarved =
    shedAtMs - (history.starvedSinceMs ?? Infinity) >= CONFIRM_MS && nowMs - shedAtMs < PROBATION_MIN_MS;
  const cause: Cause | undefined = isStarved
    ? ['it has repeatedly stood still without using the CPU', CPU_HINT]
    : (delay ?? history.slowness);
  history.slowness = leftMs > 0 ? cause : undefined;
  if (leftMs <= 0) {
    return undefined;
  }
  const probation = `must stay well for another ${seconds(leftMs)}`;
  return cause === undefined
    ? ['shedding', `has given up its leaders, and ${probation}`]
    : ['slow', `is slow, and ${probation}: ${cause[0]}`, cause[1]];
}

/** Only reports from the time of the slow syncs can show that other disks are faster, because all may slow down or recover together. */
function slowDisk({ id, info, nowMs }: Subject, all: readonly Subject[]): Cause | undefined {
  const { syncMs = 0, slowSyncsForMs = 0 } = info.stats?.health ?? {};
  if (slowSyncsForMs < SLOW_DISK_MS) {
    return undefined;
  }
  const areFaster = all.flatMap(({ id: other, info: { stats, seenAtMs } }) => {
    const otherMs = stats?.storageError === undefined ? stats?.health?.syncMs : undefined;
    const isSimultaneous = seenAtMs <= info.seenAtMs && info.seenAtMs - seenAtMs <= slowSyncsForMs;
    const isComparable = other !== id && otherMs !== undefined && nowMs - seenAtMs < PROBATION_MIN_MS;
    return isComparable ? [isSimultaneous && syncMs > SLOW_FACTOR * otherMs] : [];
  });
  return 2 * areFaster.filter(Boolean).length > areFaster.length
    ? [`the syncs of its disk have taken ${syncMs} ms`, `check the disk of store ${id}`]
    : undefined;
}

/**
 * Returns the delay that the store's own traffic does not explain. The busiest leader queues on all of its links, as any other store
 * would in its place. Unless another store has sent far faster, only the other direction therefore says something about its line.
 */
function unexplainedDelayMs({ id, links, delayMs = 0, sentBytesPerSecond }: Subject, all: readonly Subject[]): number {
  if (delayMs <= LATE_MS / 2 || sentBytesPerSecond < FULL_LINK_BYTES_MIN) {
    return delayMs;
  }
  const others = all.filter((other) => other.id !== id);
  const isBusiest = sentBytesPerSecond > TRAFFIC_FACTOR * ofMajority(others.map((other) => other.sentBytesPerSecond));
  const isBeaten = others.some(
    ({ history }) => (history.peak?.bytesPerSecond ?? 0) > TRAFFIC_FACTOR * sentBytesPerSecond,
  );
  const inboundMs = links.map(({ ours }) => ours.inboundDelayMs ?? Infinity);
  return isBusiest && !isBeaten ? Math.min(delayMs, 2 * Math.min(...inboundMs)) : delayMs;
}

function confirmedDelay(subject: Subject, all: readonly Subject[]): Cause | undefined {
  const { id, info, links, history, nowMs } = subject;
  const delayMs = unexplainedDelayMs(subject, all);
  const isSlow = history.slowness !== undefined;
  // Snapshots fill the line of a healthy store.
  const isCopying = (info.stats?.receivingSnapshots ?? 0) + (info.stats?.sendingSnapshots ?? 0) > 0;
  // Delays vary widely, so one report just below the limit does not clear a suspicion.
  const limitMs = history.delayedSinceMs === undefined ? LATE_MS : LATE_MS / 2;
  const others = delayMs > limitMs ? all.flatMap((other) => (other.id === id ? [] : (other.delayMs ?? []))) : [];
  const isOutlier = 2 * others.filter((ms) => delayMs > SLOW_FACTOR * ms).length > others.length;
  const isDelayed = isOutlier && (isSlow || !isCopying);
  const sinceMs = history.delayedSinceMs ?? nowMs;
  history.delayedSinceMs = isDelayed ? sinceMs : undefined;
  const confirmMs = nowMs - (history.faults?.lastMs ?? -Infinity) < HEALTH_MEMORY_MS ? RELAPSE_MS : CONFIRM_MS;
  return isDelayed && (isSlow || links.every(({ other }) => other.seenAtMs - sinceMs >= confirmMs))
    ? [`round trips to it have taken ${delayMs} ms longer than they used to`, CPU_HINT]
    : undefined;
}

/** Returns the time of the last complaint after which the store has still reported. A later one may mean that it has stopped. */
const lastOutlivedMs = ({ complaints: known, seenAtMs }: StoreInfo): number =>
  known === undefined ? -Infinity : known.lastMs <= seenAtMs ? known.lastMs : known.outlivedMs;

/** Returns the store with one more complaint of a client that cannot connect to it. */
export function withComplaint(info: StoreInfo, client: string, nowMs: number): StoreInfo {
  const old = info.complaints;
  const firstMs = old !== undefined && nowMs - old.lastMs < PROBATION_MIN_MS ? old.firstMs : nowMs;
  return { ...info, complaints: { firstMs, lastMs: nowMs, outlivedMs: lastOutlivedMs(info), client } };
}

/** Complaints move nothing, because the fault may be that of one client. */
function complaints({ id, info, history, nowMs }: Subject): Verdict | undefined {
  const { firstMs = 0, lastMs = -Infinity, client } = info.complaints ?? {};
  const forMs = lastOutlivedMs(info) - Math.max(firstMs, history.absentAtMs);
  const evidence = `is running, but clients have failed to connect to it for ${seconds(forMs)}, most recently from ${client}`;
  return forMs >= CONFIRM_MS && nowMs - lastMs < PROBATION_MIN_MS
    ? ['partly-reachable', evidence, `check the network from there, or run: braid ctl store evict-leaders ${id}`]
    : undefined;
}
