/** Reads the times of archives. Restoring to the wrong hour loses data, so a time must mean the same on every machine. */
import { InvalidArgumentError } from 'commander';
import { keyAfter } from '../../base/bytes.ts';
import { parseDurationMs } from '../../base/units.ts';
import { PermissionDeniedError } from '../../client/core/errors.ts';
import { parseTime } from '../parse-time.ts';
import type { Session } from '../session.ts';

const WITH_ZONE = /^\d{4}-\d\d-\d\d[T ]\d\d:\d\d(?::\d\d(?:\.\d+)?)? ?(?:Z|UTC|[+-]\d\d(?::?\d\d)?)$/i;

/** Returns Unix milliseconds for an ISO 8601 time with a zone, or for a duration before now, such as `10m` or `10m ago`. */
export function exactTime(text: string): number {
  const trimmed = text.trim();
  const agoMs = parseDurationMs(trimmed.replace(/\s+ago$/i, ''));
  // `Date.parse` needs the minutes of an offset, and reads "UTC" only after a space.
  const standard = trimmed
    .replace(' ', 'T')
    .replace(' ', '')
    .replace(/UTC$/i, 'Z')
    .replace(/(T.*[+-]\d\d)$/, '$1:00');
  const unixMs = WITH_ZONE.test(trimmed) ? parseTime(standard) : agoMs === undefined ? undefined : Date.now() - agoMs;
  if (unixMs === undefined || unixMs < 0) {
    const problem = /^\d{4}-\d\d-\d\d(?:[T ][\d:.]+)?$|^\d\d?:\d\d/i.test(trimmed)
      ? 'It is ambiguous without a date, a time of day and a zone. '
      : '';
    throw new InvalidArgumentError(
      `${problem}Write a time such as 2030-01-31T12:00:00Z or 2030-01-31T13:00:00+01:00, or a duration before now such as 10m.`,
    );
  }
  return unixMs;
}

export interface GivenTime {
  readonly unixMs: number;
  /** It was given as a duration, so it depends on this machine's clock. */
  readonly isRelative: boolean;
}

export const givenTime = (text: string): GivenTime => ({
  unixMs: exactTime(text),
  isRelative: !WITH_ZONE.test(text.trim()),
});

export const restoreTime = (text: string): GivenTime | 'latest' =>
  text.toLowerCase() === 'latest' ? 'latest' : givenTime(text);

/** Returns the time on the cluster's clock. @param prefix keys that the caller may read, whose store tells the time */
export async function onClusterClock(
  session: Session,
  { unixMs, isRelative }: GivenTime,
  prefix: Uint8Array = new Uint8Array(0),
): Promise<number> {
  if (!isRelative) {
    return unixMs;
  }
  const start = keyAfter(prefix);
  const part = await (await session.admin())
    .regionData(session.limits())
    .read({ start, end: keyAfter(start) }, { keysOnly: true })
    .catch((error: unknown) => (error instanceof PermissionDeniedError ? undefined : Promise.reject(error as Error)));
  part?.close();
  if (part?.nowMs === undefined) {
    await session.io.stderr.write("warning: the cluster did not tell its time, so this machine's clock is used\n");
    return unixMs;
  }
  return unixMs + part.nowMs - Date.now();
}
