/** Reads a date only if it has one meaning. `Date.parse` alone reads 03/04/2030 as March, "60" as 1960, and 30 February as 2 March. */

const MONTHS = ['jan', 'feb', 'mar', 'apr', 'may', 'jun', 'jul', 'aug', 'sep', 'oct', 'nov', 'dec'];

const DATES = [
  /^(?<year>\d{4}|\+\d{6})[-/.](?<month>\d\d?)[-/.](?<day>\d\d?)(?![^T ])/i,
  /^(?:[a-z]+,? )?(?<day>\d\d?)[ -](?<month>[a-z]{3})[a-z]*[ -](?<year>\d{4})\b/i,
  /^(?:[a-z]+,? )?(?<month>[a-z]{3})[a-z]* (?<day>\d\d?),? (?<year>\d{4})\b/i,
];

/** Returns Unix milliseconds, or undefined unless the text has an existing date that starts with its year or names its month. */
export function parseTime(text: string): number | undefined {
  const trimmed = text.trim();
  const { year, month = '', day } = DATES.find((form) => form.test(trimmed))?.exec(trimmed)?.groups ?? {};
  const monthIndex = /^\d/.test(month) ? Number(month) - 1 : MONTHS.indexOf(month.toLowerCase());
  const exists = new Date(Date.UTC(Number(year), monthIndex, Number(day))).getUTCMonth() === monthIndex;
  const unixMs = Date.parse(trimmed);
  return exists && !Number.isNaN(unixMs) ? unixMs : undefined;
}
