/** Formats timestamps for messages, for code that cannot use `Date`. */

const DAY_MS = 86_400_000;

const pad = (value: number, digits = 2): string => String(Math.floor(value)).padStart(digits, '0');
const leapDays = (year: number): number => (year % 4 === 0 && (year % 100 !== 0 || year % 400 === 0) ? 1 : 0);

/** Formats a time from 1970 onward as ISO 8601 in UTC. The strings sort in chronological order. */
export function isoTime(unixMs: number): string {
  let [year, month, day] = [1970, 1, Math.floor(unixMs / DAY_MS)];
  while (day >= 365 + leapDays(year)) {
    day -= 365 + leapDays(year++);
  }
  for (const length of [31, 28 + leapDays(year), 31, 30, 31, 30, 31, 31, 30, 31, 30]) {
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
