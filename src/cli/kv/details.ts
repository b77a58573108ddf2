/** What is known of an entry besides its value, as documents and rows say it. */
import type { DetailedEntry } from '../../client/kv/kv-types.ts';
import { flag } from '../common-options.ts';

export const detailsFlag = (): ReturnType<typeof flag> =>
  flag('--details', 'also print the revision and the expiry time');

export interface EntryDetails {
  /** Decimal; undefined for a value that was written before values had revisions. */
  readonly revision: string | undefined;
  /** ISO 8601; undefined = never. */
  readonly expireAt: string | undefined;
}

/** Latest moment that can be written in ISO 8601. */
const DATE_MS_MAX = 8.64e15;

export const expireAtOf = (expireAtMs: number | undefined): string | undefined =>
  expireAtMs === undefined ? undefined : new Date(Math.min(expireAtMs, DATE_MS_MAX)).toISOString();

export const detailsOf = ({ revision, expireAtMs }: DetailedEntry<unknown, unknown>): EntryDetails => ({
  revision: revision === undefined ? undefined : String(revision),
  expireAt: expireAtOf(expireAtMs),
});
