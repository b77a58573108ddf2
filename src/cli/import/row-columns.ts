/** Finds the columns of the rows format in a CSV header, in any order and letter case. */
import { UsageError } from '../failure.ts';
import { type Layout, plainName, preview } from './layout.ts';

/** The revision is one of the cluster that the row comes from; here it gets a new one. */
export const ROW_FIELDS: readonly string[] = ['key', 'value', 'encoding', 'expireAt', 'revision'];

const spelling = (name: string): string => plainName(name).replaceAll(/[ _-]/g, '');

/** Returns the layout with the standard name of each known column, and a remark about the others. @throws UsageError */
export function rowsLayout(layout: Layout): Layout {
  const names = layout.names.map((name) => ROW_FIELDS.find((field) => spelling(field) === spelling(name)) ?? name);
  const repeated = names.find((name, i) => names.indexOf(name) < i);
  if (repeated !== undefined) {
    throw new UsageError(`the header has the column ${JSON.stringify(repeated)} twice`, 'remove or rename one of them');
  }
  if (!names.includes('value')) {
    throw new UsageError(
      `the header has no column "value": ${preview(layout.names)}`,
      'the rows format has the columns key, value and expireAt; import other tables with --key-column instead of --format rows',
    );
  }
  const ignored = names.filter((name) => !ROW_FIELDS.includes(name));
  const expiry = ignored.find((name) => /^ttl|expir/i.test(name));
  if (expiry !== undefined && !names.includes('expireAt')) {
    throw new UsageError(
      `the column ${JSON.stringify(expiry)} is not part of the rows format, so the entries would never expire`,
      'name it expireAt and write times such as 2030-01-31T12:00:00Z, or remove it',
    );
  }
  return { ...layout, names, remark: ignored.length === 0 ? undefined : `ignored columns: ${preview(ignored)}` };
}
