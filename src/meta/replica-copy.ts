/** The progress of a replica that is catching up, as its leader reports it, and the words in which every command shows it. */
import { formatAge, formatBytes } from '../base/units.ts';

const PHASES = ['receiving', 'installing', 'replaying', 'abandoned'] as const;

export interface ReplicaCopy {
  readonly storeId: number;
  /** A replica receives a snapshot, installs it, and replays the log after it. After an `abandoned` copy, the leader pauses. */
  readonly phase: (typeof PHASES)[number];
  /** The finished part of the phase. */
  readonly doneBytes: number;
  /** An estimate of the whole phase. It is 0 while the leader has not measured the region. */
  readonly totalBytes: number;
  /** The recent rate of the phase. */
  readonly bytesPerSecond: number;
  /** The recent growth of the region's log. */
  readonly logBytesPerSecond: number;
  /** The replica will not catch up at these rates. */
  readonly isFallingBehind: boolean;
  /** Why the store refuses the snapshot that it should be receiving. */
  readonly refusal?: string | undefined;
}

/** Leaves out the copies whose phase this version does not know. */
export const parseCopies = (wire: readonly (Omit<ReplicaCopy, 'phase'> & { phase: string })[]): ReplicaCopy[] =>
  wire.filter((copy): copy is ReplicaCopy => PHASES.some((phase) => phase === copy.phase));

export const cannotCatchUp = (copy: ReplicaCopy): boolean => copy.isFallingBehind || copy.phase === 'abandoned';

export const isCatchingUp = (copy: ReplicaCopy): boolean => copy.bytesPerSecond > 0 && !cannotCatchUp(copy);

export const CANNOT_CATCH_UP_HINT =
  "write less to the region, split it, give the store a faster disk or link, or free space on the region's other stores";

const formatRate = (bytesPerSecond: number): string => `${formatBytes(bytesPerSecond)}/s`;

const timeLeft = (bytes: number, bytesPerSecond: number): string =>
  bytesPerSecond > 0 ? `; about ${formatAge(Math.ceil(bytes / bytesPerSecond) * 1000)} left` : '';

/** @param series how many copies of the same region the caller's job has made before this one, and will make in all */
export function describeCopy(copy: ReplicaCopy, series = { before: 0, count: 1 }): string {
  const { phase, doneBytes, totalBytes, bytesPerSecond, logBytesPerSecond } = copy;
  const store = `store ${copy.storeId}`;
  const rate = formatRate(bytesPerSecond);
  const growth = `the region's log grows by ${formatRate(logBytesPerSecond)}`;
  const leftBytes = totalBytes - doneBytes;
  if (copy.refusal !== undefined) {
    return `${store} refuses the snapshot for now: ${copy.refusal}`;
  }
  if (phase === 'abandoned') {
    const cause = copy.isFallingBehind ? '' : ', and the other replicas have no space for more of it';
    return `${store} cannot catch up: it takes in ${rate}, while ${growth}${cause}; the copy is repeated after a pause, or when the writes slow down`;
  }
  if (phase === 'receiving' && totalBytes === 0) {
    return `copied ${formatBytes(doneBytes)} at ${rate} to ${store}; the region is still being measured`;
  }
  if (phase === 'receiving' && leftBytes <= 0) {
    // A snapshot also holds the change history, which the size of a region leaves out.
    return `copied ${formatBytes(doneBytes)} at ${rate} to ${store}; the snapshot has reached its estimated size, so the rest is unknown`;
  }
  if (phase === 'receiving') {
    const [copied, total] = [series.before * totalBytes + doneBytes, series.count * totalBytes];
    return `copied ${formatBytes(copied)} of ${formatBytes(total)} at ${rate}, now to ${store}${timeLeft(total - copied, bytesPerSecond)}`;
  }
  const place = series.count > 1 ? `copy ${series.before + 1} of ${series.count}: ` : '';
  if (phase === 'installing') {
    return `${place}${store} has installed ${formatBytes(doneBytes)} of ${formatBytes(totalBytes)} at ${rate}${timeLeft(leftBytes, bytesPerSecond)}`;
  }
  const outlook = copy.isFallingBehind
    ? '; it cannot catch up at these rates'
    : timeLeft(leftBytes, bytesPerSecond - logBytesPerSecond);
  return `${place}${store} lacks ${formatBytes(leftBytes)} of the log, and replays ${rate}, while ${growth}${outlook}`;
}
