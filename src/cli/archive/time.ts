/** Reads the times of archives. Restoring to the wrong hour loses data, so a time must mean the same on every machine. */
import { InvalidArgumentError } from 'commander';
import { parseDurationMs } from '../../base/units.ts';
import { parseTime } from '../parse-time.ts';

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

export const restoreTime = (text: string): number | 'latest' =>
  text.toLowerCase() === 'latest' ? 'latest' : exactTime(text);
