/** Chooses the documents for a backup of some keys. It may be handed to a tenant, so it must not name other tenants. */
import { fromHex, prefixEnd, utf8 } from '../base/bytes.ts';
import { FULL_RANGE, type KeyRange, rangeCovers, rangesOverlap } from '../base/key-range.ts';
import type { DocumentInfo } from '../client/admin/documents.ts';

/** The fields with keys, as PD shows them. */
interface ShownKeys {
  readonly encoding?: string;
  readonly start?: string;
  readonly end?: string;
  readonly range?: ShownKeys;
  readonly prefix?: string;
  readonly read?: readonly string[];
  readonly write?: readonly string[];
}

const keyIn = ({ encoding }: ShownKeys, text: string = ''): Uint8Array =>
  encoding === 'hex' ? (fromHex(text) as Uint8Array) : utf8(text);

const prefixRange = (start: Uint8Array): KeyRange => ({ start, end: prefixEnd(start) });

/** Returns the keys that a document is about. An Assignment names only Partitions, which may lie anywhere. */
function rangesOf({ kind, spec }: DocumentInfo): KeyRange[] {
  const keys: ShownKeys = spec;
  const { prefix, range = {}, read = [], write = [] } = keys;
  switch (kind) {
    case 'Assignment':
      return [];
    case 'User':
      return [...read, ...write].map((right) => prefixRange(keyIn(keys, right)));
    case 'Stream':
    case 'Partition':
    case 'PlacementRule':
      return [
        prefix === undefined
          ? { start: keyIn(range, range.start), end: keyIn(range, range.end) }
          : prefixRange(utf8(prefix)),
      ];
    case 'Revocation':
    case 'Scheduler':
    case 'Config':
      return [FULL_RANGE];
  }
}

export function belongsTo(document: DocumentInfo, saved: readonly KeyRange[]): boolean {
  const own = rangesOf(document);
  return (
    saved.some((range) => rangeCovers(range, FULL_RANGE)) ||
    (own.length > 0 && own.every((one) => saved.some((range) => rangesOverlap(range, one))))
  );
}
