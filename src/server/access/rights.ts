/** Compares the keys of a request with the rights of a user. */
import { arrayKeyText } from '../../base/array-key-text.ts';
import { escapeKey } from '../../base/bytes.ts';
import {
  formatRange,
  isEmptyRange,
  type KeyRange,
  rangeContains,
  rangeCovers,
  rangesOverlap,
} from '../../base/key-range.ts';
import type { Caller, KeyRights } from '../../env/net.ts';
import type { AccessEntry } from '../../meta/access.ts';
import { prefixRanges } from '../../meta/prefix-ranges.ts';
import { DENIED } from '../../rpc/roles.ts';

/**
 * What a request touches. `read` is a key or a range that a writing request only reads. `region` stands for the region of a request without keys,
 * in which the user must have the right to some key.
 */
export type Target = Uint8Array | KeyRange | { readonly read: Uint8Array | KeyRange } | 'region';

const SHOWN_KEY_BYTES = 100;

export const rightsOf = ({ read, write }: AccessEntry): KeyRights => ({
  read: prefixRanges([...read, ...write]),
  write: prefixRanges(write),
});

export const hasKey = (granted: readonly KeyRange[], key: Uint8Array): boolean =>
  granted.some((range) => rangeContains(range, key));

/** A range with swapped bounds counts like the range between them, so that no handler has to treat it as empty. */
export function hasRange(granted: readonly KeyRange[], range: KeyRange): boolean {
  const wanted = isEmptyRange(range) ? { start: range.end, end: range.start } : range;
  return granted.some((one) => rangeCovers(one, wanted));
}

export const hasPartOf = (granted: readonly KeyRange[], range: KeyRange): boolean =>
  granted.some((one) => rangesOverlap(one, range));

const short = (key: Uint8Array): Uint8Array => key.subarray(0, SHOWN_KEY_BYTES);

function missingOf(
  rights: KeyRights,
  right: keyof KeyRights,
  target: Target,
  region: KeyRange | undefined,
): string | undefined {
  const granted = rights[right];
  if (target instanceof Uint8Array) {
    return hasKey(granted, target)
      ? undefined
      : `${right} the key ${arrayKeyText(short(target)) ?? escapeKey(short(target))}`;
  }
  if (target === 'region') {
    return region === undefined || hasPartOf(granted, region)
      ? undefined
      : `${right} any key in ${formatRange(region)}`;
  }
  if ('read' in target) {
    return missingOf(rights, 'read', target.read, region);
  }
  return hasRange(granted, target)
    ? undefined
    : `${right} all keys in ${formatRange({ start: short(target.start), end: short(target.end) })}`;
}

/**
 * Returns what a user is told who lacks a right. Other callers lack none.
 * @param region is undefined if the request names an outdated region, which then refuses it
 */
export function keyDenialOf(
  caller: Caller | undefined,
  right: keyof KeyRights,
  targets: readonly Target[],
  region?: KeyRange,
): string | undefined {
  for (const target of targets) {
    const missing = caller?.rights && missingOf(caller.rights, right, target, region);
    if (missing !== undefined) {
      return `${DENIED}the user ${caller?.name} has no right to ${missing}`;
    }
  }
  return undefined;
}
