/** Formats and parses timestamps for deterministic code, which may not use `Date` itself. Nothing here reads the clock. */

/** Formats a time as ISO 8601 in UTC. The strings sort in chronological order. */
// oxlint-disable-next-line no-restricted-globals -- it converts the given time, and does not read the clock
export const isoTime = (unixMs: number): string => new Date(unixMs).toISOString();

/** The inverse of {@link isoTime}. Returns undefined for any text that it does not produce. */
export function parseIsoTime(text: string): number | undefined {
  // oxlint-disable-next-line no-restricted-globals -- only text in UTC passes the comparison below
  const unixMs = Date.parse(text);
  return !Number.isNaN(unixMs) && isoTime(unixMs) === text ? unixMs : undefined;
}
