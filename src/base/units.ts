/** Text forms of durations and sizes, for configuration files and the command line only; code uses `Ms` and `Bytes` numbers. */

const DAY_MS = 86_400_000;
/** A year is 365 days. */
const DURATION_MS: Readonly<Record<string, number>> = {
  ms: 1,
  s: 1000,
  m: 60_000,
  h: 3_600_000,
  d: DAY_MS,
  w: 7 * DAY_MS,
  y: 365 * DAY_MS,
};
const SIZE_BYTES: Readonly<Record<string, number>> = {
  B: 1,
  KiB: 1024,
  MiB: 1024 ** 2,
  GiB: 1024 ** 3,
  TiB: 1024 ** 4,
  KB: 1000,
  MB: 1000 ** 2,
  GB: 1000 ** 3,
};

export const KIB = 1024;
export const MIB: number = 1024 * 1024;
export const GIB: number = 1024 * 1024 * 1024;

function parseWithUnit(text: string, units: Readonly<Record<string, number>>): number | undefined {
  const match = /^\s*(\d+(?:\.\d+)?)\s*([A-Za-z]+)\s*$/.exec(text);
  if (match === null || !Object.hasOwn(units, match[2] as string)) {
    return undefined;
  }
  return Number(match[1]) * (units[match[2] as string] as number);
}

/** Parses `250ms`, `10s`, `5m`, `2h`, `1d`, `2w`, `1y` into milliseconds; undefined if it is not a duration. */
export const parseDurationMs = (text: string): number | undefined => parseWithUnit(text, DURATION_MS);

/** Parses `512B`, `96KiB`, `8MiB`, `1GiB` into bytes; undefined if it is not a size. */
export function parseSizeBytes(text: string): number | undefined {
  const value = parseWithUnit(text, SIZE_BYTES);
  return value === undefined ? undefined : Math.floor(value);
}

export function formatBytes(bytes: number): string {
  for (const unit of ['GiB', 'MiB', 'KiB'] as const) {
    const factor = SIZE_BYTES[unit] as number;
    if (bytes >= factor) {
      return `${(bytes / factor).toFixed(1)} ${unit}`;
    }
  }
  return `${bytes} B`;
}

/** Formats a size that is 0 until it has been measured. A sum is a lower bound while some of its parts are `unmeasured`. */
export const formatMeasured = (bytes: number, unmeasured: number = Number(bytes === 0)): string =>
  unmeasured === 0 ? formatBytes(bytes) : bytes === 0 ? 'unknown' : `>${formatBytes(bytes)}`;

/** Formats a duration like {@link formatAge}, but without leading zeros: `4m5s`. */
export const formatDurationMs = (ms: number): string => formatAge(ms).replace(/([hm])0(?=\d)/, '$1');

/** Milliseconds as people read them: `850ms`, `12.3s`, `4m05s`, `2h07m`, `3d4h`. */
export function formatAge(ms: number): string {
  if (ms < 1000) {
    return `${Math.round(ms)}ms`;
  }
  const s = ms / 1000;
  if (s < 60) {
    return `${s.toFixed(1)}s`;
  }
  const pad = (n: number): string => String(n).padStart(2, '0');
  const m = Math.floor(s / 60);
  if (m < 60) {
    return `${m}m${pad(Math.floor(s % 60))}s`;
  }
  const h = Math.floor(m / 60);
  return h < 48 ? `${h}h${pad(m % 60)}m` : `${Math.floor(h / 24)}d${h % 24}h`;
}

/** Groups the digits of a whole number, independent of the locale. */
export const formatCount = (n: number): string => String(Math.round(n)).replace(/\B(?=(\d{3})+$)/g, ',');

/** A count with what is counted: "1 row", "2,000 rows". */
export const formatNumberOf = (n: number, one: string, many: string = `${one}s`): string =>
  `${formatCount(n)} ${n === 1 ? one : many}`;
