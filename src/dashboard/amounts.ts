/** Reads back what commands print, so that a table sorts `900ms` before `1.2s` and can draw it as a bar. */
import { sumOf } from '../base/sum.ts';
import { parseDurationMs, parseSizeBytes } from '../base/units.ts';

/** Of `1,234`, `1.5 MiB`, `2 KiB/s` or `4m05s`; undefined for other text. */
export function amountOf(text: string): number | undefined {
  if (/^\d+(,\d{3})*$/.test(text)) {
    return Number(text.replaceAll(',', ''));
  }
  const ms = sumOf(text.split(/(?<=[a-z])(?=\d)/), (part) => parseDurationMs(part) ?? Number.NaN);
  return Number.isNaN(ms) ? parseSizeBytes(text.replace(/\/s$/, '')) : ms;
}
