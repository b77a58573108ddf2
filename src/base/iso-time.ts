/** Formats and parses timestamps, for code that cannot use `Date`. */

const DAY_MS = 86_400_000;

const pad = (value: number, digits = 2): string => String(Math.floor(value)).padStart(digits, '0');
const leapDays = (year: number): number => (year % 4 === 0 && (year % 100 !== 0 || year % 400 === 0) ? 1 : 0);
/** Without December, which has the remaining days. */
const monthLengths = (year: number): number[] => [31, 28 + leapDays(year), 31, 30, 31, 30, 31, 31, 30, 31, 30];

/** Formats a time from 1970 onward as ISO 8601 in UTC. The strings sort in chronological order. */
export function isoTime(unixMs: number): string {
  let [year, month, day] = [1970, 1, Math.floor(unixMs / DAY_MS)];
  while (day >= 365 + leapDays(year)) {
    day -= 365 + leapDays(year++);
  }
  for (const length of monthLengths(year)) {
    if (day < length) {
      break;
    }
    day -= length;
    month++;
  }
  const ms = unixMs % DAY_MS;
  const time = `${pad(ms / 3_600_000)}:${pad((ms / 60_000) % 60)}:${pad((ms / 1000) % 60)}.${pad(ms % 1000, 3)}`;
  return `${year}-${pad(month)}-${pad(day + 1)}T${time}Z`;
}

/** The inverse of {@link isoTime}. Returns undefined for any text that it does not produce. */
export function parseIsoTime(text: string): number | undefined {
  const fields = /^(\d{4})-(\d\d)-(\d\d)T(\d\d):(\d\d):(\d\d)\.(\d{3})Z$/.exec(text)?.slice(1).map(Number) ?? [];
  const [year = 0, month = 0, day = 0, hours = 0, minutes = 0, seconds = 0, ms = 0] = fields;
  let days = monthLengths(year)
    .slice(0, month - 1)
    .reduce((sum, length) => sum + length, day - 1);
  for (let earlier = 1970; earlier < year; earlier++) {
    days += 365 + leapDays(earlier);
  }
  const unixMs = days * DAY_MS + ((hours * 60 + minutes) * 60 + seconds) * 1000 + ms;
  return isoTime(unixMs) === text ? unixMs : undefined;
}
