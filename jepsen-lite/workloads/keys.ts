/**
 * Keys are `WORKLOAD/GENERATION/kN`, or begin so. A fresh generation takes over before a key has more operations than the
 * search for a linearization can order. Regions are split at the plain keys only.
 */
import type { AnyRequest } from '../history.ts';

export const KEYS = 8;
/** Keys with this mark before their workload sort after those whose regions the run splits and merges at random. */
export const ASIDE = '~';

export const prefixOf = (workload: string, generation: number): string =>
  `${workload}/${String(generation).padStart(4, '0')}/`;
export const plainKey = (prefix: string, n: number): string => `${prefix}k${n}`;
export const plainKeys = (prefix: string): string[] => Array.from({ length: KEYS }, (_, n) => plainKey(prefix, n));
export const endOf = (prefix: string): string => `${prefix}~`;

/** Of a range, its start. */
export function keysOf(request: AnyRequest): readonly string[] {
  if ('pairs' in request) {
    return request.pairs.map(([key]) => key);
  }
  if ('steps' in request) {
    return request.steps.map(({ key }) => key);
  }
  return 'keys' in request ? request.keys : ['key' in request ? request.key : request.start];
}

const head = (request: AnyRequest, parts: number): string => (keysOf(request)[0] ?? '').split('/', parts).join('/');
export const workloadOf = (request: AnyRequest): string => head(request, 1).replace(ASIDE, '');
export const generationOf = (request: AnyRequest): string => head(request, 2);
