/**
 * How old the data of a replica may be, for reads at the nearest replica; the file to read first. A replica is fresh as of a
 * moment if its engine shows every write to its range that was acknowledged before that moment.
 *
 * ```text
 * this store (`store/nearest-reads.ts`)              the leader's store (`store/freshness-answers.ts`)
 *  notes its time, then asks ── freshness-request ─►  a linearizable read of the region
 *  addRenewal ◄──────────────── freshness-reply ────  its commit index and epoch version
 *  that index is applied in that version ─► fresh as of the noted time
 * ```
 *
 * All times are on this store's lease clock, and a time before a suspension of the machine has no known age. Nothing here is stored, so
 * a replica has no freshness after a restart.
 */
import { NO_ITEMS } from '../../base/short-list.ts';
import type { Region } from '../../meta/region.ts';

/** An answer of the leader that takes effect when its index is applied. */
export interface Renewal {
  readonly askedAtMs: number;
  readonly index: number;
  /** The index says nothing about keys that the region has in another version of its epoch. */
  readonly version: number;
}

export interface Freshness {
  /** It is -Infinity while the age of the data is unknown. */
  readonly asOfMs: number;
  /** The time of the last read. A replica without recent readers gets no renewals. */
  readonly readAtMs: number;
  readonly renewals: readonly Renewal[];
}

interface Holder {
  freshness: Freshness | undefined;
  readonly region: Region;
}

/** A replica that lags further keeps the oldest renewals, which it will reach first, and the newest one. */
const RENEWALS_MAX = 8;

const UNKNOWN: Freshness = { asOfMs: -Infinity, readAtMs: -Infinity, renewals: NO_ITEMS };

export function noteReader(replica: Holder, nowMs: number): void {
  replica.freshness = { ...(replica.freshness ?? UNKNOWN), readAtMs: nowMs };
}

export function addRenewal(replica: Holder, renewal: Renewal): void {
  const { freshness } = replica;
  if (freshness !== undefined) {
    replica.freshness = { ...freshness, renewals: [...freshness.renewals.slice(0, RENEWALS_MAX - 1), renewal] };
  }
}

/**
 * Lets the renewals take effect that the replica has reached. Call this also before its descriptor changes.
 * @param appliedIndex the engine shows all entries up to this index
 */
export function applyRenewals(replica: Holder, appliedIndex: number): void {
  const { freshness, region } = replica;
  if (freshness === undefined || freshness.renewals.length === 0) {
    return;
  }
  let { asOfMs } = freshness;
  const waiting: Renewal[] = [];
  for (const renewal of freshness.renewals) {
    if (renewal.index > appliedIndex || renewal.version > region.epoch.version) {
      waiting.push(renewal);
    } else if (renewal.version === region.epoch.version) {
      asOfMs = Math.max(asOfMs, renewal.askedAtMs);
    }
  }
  replica.freshness = { ...freshness, asOfMs, renewals: waiting };
}

/** Returns the freshness of a new part of a split. The renewals stay with the parent, because they refer to its log. */
export const freshnessOfPart = ({ freshness }: Holder): Freshness | undefined =>
  freshness && { ...freshness, renewals: NO_ITEMS };

/** The target of a merge is only as fresh as the older of the two replicas. */
export function mergeFreshness(target: Holder, source: Freshness | undefined): void {
  if (target.freshness !== undefined || source !== undefined) {
    const [own, other] = [target.freshness ?? UNKNOWN, source ?? UNKNOWN];
    const asOfMs = Math.min(own.asOfMs, other.asOfMs);
    target.freshness = { ...own, asOfMs, readAtMs: Math.max(own.readAtMs, other.readAtMs) };
  }
}

/** A snapshot may bring keys that the replica did not have. Waiting renewals stay valid, because they name their version. */
export function clearFreshness(replica: Holder): void {
  replica.freshness &&= { ...replica.freshness, asOfMs: -Infinity };
}
