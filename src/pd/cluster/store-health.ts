/**
 * Judges running stores by what the other stores report about them. PD's own connections play no part, so a slow or new PD leader
 * blames no store.
 *
 * | impairment | evidence | consequence |
 * |---|---|---|
 * | unreachable | most observers get its probes, but no answers to theirs | it gets nothing |
 * | slow | it answers all observers much later than the other stores do | its leaders leave, and balancing avoids it |
 * | flapping | most observers have seen repeated outages | the same |
 * | recovering | most observers have seen one outage | balancing avoids it; this is not reported as a problem |
 *
 * Each ends after a probation that doubles with every relapse, except that a store is reachable as soon as it answers.
 */
import { exponentialMs } from '../../base/backoff.ts';
import type { StoreId } from '../../base/ids.ts';
import { BUSY_CPU_PERCENT, HEALTH_MEMORY_MS, type StoreObservation } from '../../meta/store-health.ts';
import { wantsLeadOn } from '../schedule/placement/fit.ts';
import type { Cluster } from './cluster.ts';
import { labelOf, livenessOf, settingsOf, type StoreInfo } from './store-info.ts';

/** A store probes this many others on each side of it in a ring. */
const NEIGHBORS = 8;
/** It is well above the longest pause between two attempts to connect to a store that has just started. */
const UNREACHABLE_MS = 8_000;
/** A delay is slow if it exceeds both this minimum and this multiple of the other stores' median. */
const SLOW_MIN_MS = 100;
const SLOW_FACTOR = 4;
/** All observers must confirm slowness this long after it was first seen, which a single stall cannot cause. */
const SLOW_CONFIRM_MS = 6_000;
const PROBATION_MIN_MS = 20_000;
const PROBATION_MAX_MS = 600_000;

/** Worst first. */
const KINDS = ['unreachable', 'flapping', 'slow', 'recovering'] as const;

export interface Impairment {
  readonly kind: (typeof KINDS)[number];
  /** Continues a sentence that begins with the store. */
  readonly evidence: string;
  /** False if scheduling ignores the impairment, because it never avoids half of the stores or more. */
  readonly isAvoided: boolean;
}

type Verdict = Omit<Impairment, 'isAvoided'>;

/** An observation with the time at which PD received it. */
type Observation = StoreObservation & { readonly atMs: number };

interface Subject {
  readonly id: StoreId;
  readonly info: StoreInfo;
  readonly observations: readonly Observation[];
  /** The shortest round trip from any observer, which shows the delay of the network. */
  readonly networkMs: number | undefined;
  /** How much longer than that a typical round trip takes, which shows how long the process lets messages wait. */
  readonly waitMs: number | undefined;
  /** Undefined while it does not report. */
  readonly cpuPercent: number | undefined;
}

interface SlowRecord {
  readonly incarnation: number | undefined;
  suspectedAtMs?: number | undefined;
  episodes: number;
  /** When it was last confirmed to be slow, and why. */
  slowAtMs: number;
  evidence: string;
}

const probationMs = (episodes: number): number => exponentialMs(PROBATION_MIN_MS, episodes - 1, PROBATION_MAX_MS);
const seconds = (ms: number): string => `${Math.ceil(ms / 1000)} s`;

/** Returns the highest value that more than half of the values reach. */
const ofMajority = (values: readonly number[]): number | undefined =>
  values.toSorted((a, b) => b - a)[Math.floor(values.length / 2)];

const least = (values: readonly number[]): number | undefined => (values.length > 0 ? Math.min(...values) : undefined);

/** Returns the stores that a store is to probe. They probe it in return, and include the stores closest to it. */
export function storesToProbe(cluster: Cluster, id: StoreId, nowMs: number): StoreId[] {
  const ring = cluster
    .stores()
    .filter((info) => info.record.store.state !== 'tombstone' && livenessOf(info, cluster.config, nowMs) !== 'down')
    .map(({ record: { store } }) => ({
      id: store.id,
      place: cluster.config.locationLabels.map((key) => labelOf(store.labels, key)).join('/'),
    }))
    .sort((a, b) => Number(a.place > b.place) - Number(a.place < b.place));
  const own = ring.findIndex((store) => store.id === id);
  return ring.flatMap((store, i) => {
    const steps = Math.abs(i - own);
    return own >= 0 && steps > 0 && Math.min(steps, ring.length - steps) <= NEIGHBORS ? [store.id] : [];
  });
}

export class StoreHealth {
  readonly #slow = new Map<StoreId, SlowRecord>();
  #impairments: ReadonlyMap<StoreId, Impairment> = new Map();

  of(id: StoreId): Impairment | undefined {
    return this.#impairments.get(id);
  }

  isUnreachable(id: StoreId): boolean {
    return this.of(id)?.kind === 'unreachable';
  }

  /** Whether the store gets leaders only if they have no other place. */
  isAvoided(id: StoreId): boolean {
    return this.of(id)?.isAvoided === true;
  }

  /** Whether the leaders that the store has are moved away. */
  isEvicted(id: StoreId): boolean {
    return this.isAvoided(id) && this.of(id)?.kind !== 'recovering';
  }

  forget(id: StoreId): void {
    this.#slow.delete(id);
  }

  /** Judges all stores again. Call it after each store heartbeat. @returns the changes that administrators should see */
  judge(cluster: Cluster, nowMs: number): { readonly storeId: StoreId; readonly message: string }[] {
    const subjects = subjectsOf(cluster, nowMs);
    const verdicts = subjects
      .flatMap((subject) => {
        const slow = this.#slowness(cluster, subject, subjects, nowMs);
        const verdict = unreachability(subject) ?? slow ?? instability(subject);
        return verdict === undefined ? [] : [{ id: subject.id, verdict }];
      })
      .sort((a, b) => KINDS.indexOf(a.verdict.kind) - KINDS.indexOf(b.verdict.kind));
    const avoidedMax = Math.floor((subjects.length - 1) / 2);
    const before = this.#impairments;
    this.#impairments = new Map(verdicts.map(({ id, verdict }, i) => [id, { ...verdict, isAvoided: i < avoidedMax }]));
    return subjects.flatMap(({ id }) => {
      const [old, now] = [before.get(id), this.of(id)].map((one) => (one?.kind === 'recovering' ? undefined : one));
      return old?.kind === now?.kind
        ? []
        : [{ storeId: id, message: `store ${id} ${now?.evidence ?? `is no longer ${old?.kind}`}` }];
    });
  }

  #slowness(cluster: Cluster, subject: Subject, all: readonly Subject[], nowMs: number): Verdict | undefined {
    const incarnation = subject.info.stats?.health?.incarnation;
    let record = this.#slow.get(subject.id);
    if (record === undefined || record.incarnation !== incarnation) {
      record = { incarnation, episodes: 0, slowAtMs: -Infinity, evidence: '' };
      this.#slow.set(subject.id, record);
    }
    const isOnProbation = nowMs - record.slowAtMs < probationMs(record.episodes);
    const evidence = evidenceOfSlowness(cluster, subject, all, record.suspectedAtMs !== undefined);
    const suspectedAtMs = record.suspectedAtMs ?? nowMs;
    record.suspectedAtMs = evidence === undefined ? undefined : suspectedAtMs;
    const isConfirmed = subject.observations.every(
      ({ atMs, fastestMs }) => fastestMs === undefined || atMs - suspectedAtMs >= SLOW_CONFIRM_MS,
    );
    if (evidence !== undefined && (isOnProbation || isConfirmed)) {
      if (!isOnProbation) {
        record.episodes = nowMs - record.slowAtMs < HEALTH_MEMORY_MS ? record.episodes + 1 : 1;
      }
      record.slowAtMs = nowMs;
      record.evidence = evidence;
      return { kind: 'slow', evidence: `is slow: ${evidence}` };
    }
    if (!isOnProbation) {
      return undefined;
    }
    const leftMs = record.slowAtMs + probationMs(record.episodes) - nowMs;
    return {
      kind: 'slow',
      evidence: `was slow, and must stay fast for another ${seconds(leftMs)}: ${record.evidence}`,
    };
  }
}

/**
 * A store is judged while it runs: it reports to PD, or it answers probes, which a starved store can do long after its heartbeats
 * have stopped. What was seen before a store restarted does not count against it.
 */
function subjectsOf(cluster: Cluster, nowMs: number): Subject[] {
  const stores = cluster.stores().filter(({ record }) => record.store.state !== 'tombstone');
  const isReporting = (info: StoreInfo): boolean => livenessOf(info, cluster.config, nowMs) === 'up';
  const byStore = new Map<number, Observation[]>(stores.map(({ record }) => [record.store.id, []]));
  for (const { stats, seenAtMs } of stores.filter(isReporting)) {
    for (const observation of stats?.health?.observations ?? []) {
      byStore.get(observation.storeId)?.push({ ...observation, atMs: seenAtMs });
    }
  }
  return stores.flatMap((info) => {
    const { id } = info.record.store;
    const health = info.stats?.health;
    const observations = (byStore.get(id) ?? []).filter(({ incarnation }) => incarnation === health?.incarnation);
    const timed = observations.flatMap(({ fastestMs, typicalMs }) =>
      fastestMs === undefined || typicalMs === undefined ? [] : [{ fastestMs, typicalMs }],
    );
    const subject: Subject = {
      id,
      info,
      observations,
      networkMs: least(timed.map(({ fastestMs }) => fastestMs)),
      waitMs: least(timed.map(({ fastestMs, typicalMs }) => typicalMs - fastestMs)),
      cpuPercent: isReporting(info) ? health?.cpuPercent : undefined,
    };
    return isReporting(info) || timed.length > 0 ? [subject] : [];
  });
}

function unreachability({ observations }: Subject): Verdict | undefined {
  const forMs = ofMajority(observations.map(({ unreachableMs }) => unreachableMs)) ?? 0;
  const count = observations.filter(({ unreachableMs }) => unreachableMs >= UNREACHABLE_MS).length;
  return forMs < UNREACHABLE_MS
    ? undefined
    : {
        kind: 'unreachable',
        evidence: `is unreachable: ${count} of ${observations.length} other stores get its messages, but have been unable to reach it for ${seconds(forMs)}`,
      };
}

function instability({ observations }: Subject): Verdict | undefined {
  const outages = ofMajority(observations.map((one) => one.outages)) ?? 0;
  const leftMs = ofMajority(
    observations.map(({ stableMs = Infinity }) => probationMs(Math.max(1, outages)) - stableMs),
  );
  if (leftMs === undefined || leftMs <= 0) {
    return undefined;
  }
  const probation = `must stay connected for another ${seconds(leftMs)}`;
  return outages < 2
    ? { kind: 'recovering', evidence: `has had an outage, and ${probation}` }
    : {
        kind: 'flapping',
        evidence: `is flapping: the other stores have lost it at least ${outages} times, and it ${probation}`,
      };
}

function evidenceOfSlowness(
  cluster: Cluster,
  subject: Subject,
  all: readonly Subject[],
  isSuspected: boolean,
): string | undefined {
  const compared = (delay: 'networkMs' | 'waitMs', minMs: number): string | undefined => {
    const ownMs = subject[delay] ?? 0;
    if (ownMs <= minMs) {
      return undefined;
    }
    const usualMs = ofMajority(all.flatMap((other) => (other === subject ? [] : (other[delay] ?? []))));
    return usualMs !== undefined && ownMs > SLOW_FACTOR * usualMs
      ? `${ownMs} ms, compared with ${usualMs} ms for the other stores`
      : undefined;
  };
  const { cpuPercent } = subject;
  // Waits vary widely, so one report just below the minimum does not clear a suspicion.
  const waitMinMs = isSuspected ? SLOW_MIN_MS / 2 : SLOW_MIN_MS;
  const wait = (cpuPercent ?? 0) < BUSY_CPU_PERCENT ? compared('waitMs', waitMinMs) : undefined;
  if (wait !== undefined) {
    const cpu = cpuPercent === undefined ? '' : `, while it uses ${cpuPercent}% of a CPU core`;
    return `its answers are often late by ${wait}${cpu}`;
  }
  const network = compared('networkMs', SLOW_MIN_MS);
  return network === undefined || isFarOnPurpose(cluster, subject, all)
    ? undefined
    : `a round trip to it takes at least ${network}`;
}

/** Whether an administrator has decided about the leaders of a distant store, by placing them there or by keeping them away. */
function isFarOnPurpose(cluster: Cluster, { id, info }: Subject, all: readonly Subject[]): boolean {
  const near = all.filter(({ networkMs = 0 }) => networkMs <= SLOW_MIN_MS);
  const wanting = cluster.rules.segments.filter((segment) => wantsLeadOn(segment, info.record.store));
  return (
    wanting.length === 0 ||
    wanting.some((segment) => !near.some((other) => wantsLeadOn(segment, other.info.record.store))) ||
    settingsOf(info).leadersEvicted ||
    cluster.schedulers.record('grant-leader').stores.includes(id) ||
    [...cluster.tree.ofStore(id).leaders].some((region) => {
      const led = cluster.tree.get(region);
      return led !== undefined && cluster.claims.protects(led, id);
    })
  );
}
