/** Pages about regions. Lists may hold a million of them, so they are written in parts while the reader takes them. */
import { compareBytes } from '../../../base/bytes.ts';
import { isSafeId, regionId, storeId } from '../../../base/ids.ts';
import type { Page } from '../../../env/net.ts';
import type { RegionInfo } from '../../../pd/cluster/region-info.ts';
import type { RegionTree } from '../../../pd/cluster/region-tree.ts';
import { matchesFilter } from '../../../pd/cluster/statistics.ts';
import type { ServiceContext } from '../context.ts';
import { hexKey, regionJson } from './json.ts';
import { type Address, keyOf, numberOf } from './query.ts';
import { badRequest, jsonPage, notFound } from './reply.ts';

/** Regions between two turns of the event loop. */
const PART_REGIONS = 64;
const TOP_DEFAULT = 16;
const SCAN_DEFAULT = 16;
const SCAN_MAX = 10_240;
const HOLES_MAX = 1_024;

const EVERYTHING = { start: new Uint8Array(0), end: new Uint8Array(0) };

function* written(parts: Iterable<readonly RegionInfo[]>): Generator<string> {
  let count = 0;
  yield '{"regions":[';
  for (const part of parts) {
    yield part.map((info, i) => `${count + i === 0 ? '' : ','}\n${JSON.stringify(regionJson(info))}`).join('');
    count += part.length;
  }
  yield `],"count":${count}}\n`;
}

function* inParts(regions: readonly RegionInfo[]): Generator<readonly RegionInfo[]> {
  for (let at = 0; at < regions.length; at += PART_REGIONS) {
    yield regions.slice(at, at + PART_REGIONS);
  }
}

/** From key to key, so that changes meanwhile do no harm. */
function* walk(tree: RegionTree): Generator<readonly RegionInfo[]> {
  let start: Uint8Array = EVERYTHING.start;
  for (;;) {
    const part = tree.scan({ start, end: EVERYTHING.end }, PART_REGIONS);
    const from = start;
    // A region that has grown backwards meanwhile was written in parts already.
    yield part.filter(({ region }) => compareBytes(region.range.start, from) >= 0);
    const end = part.at(-1)?.region.range.end;
    if (end === undefined || end.length === 0) {
      return;
    }
    start = end;
  }
}

const listPage = (parts: Iterable<readonly RegionInfo[]>): Page => ({
  contentType: 'application/json',
  body: written(parts),
});
const regionsPage = (regions: readonly RegionInfo[]): Page => listPage(inParts(regions));

const CHECKS: Readonly<Record<string, Parameters<typeof matchesFilter>[1]>> = {
  'miss-peer': 'under-replicated',
  'extra-peer': 'over-replicated',
  'pending-peer': 'pending-peer',
  'down-peer': 'down-peer',
  'learner-peer': 'learner',
};

const TOPS: Readonly<Record<string, (info: RegionInfo) => number>> = {
  writeflow: (info) => info.bytesWrittenPerSecond,
  readflow: (info) => info.bytesReadPerSecond,
  size: (info) => info.sizeBytes,
  keys: (info) => info.keys,
  confver: (info) => info.region.epoch.confVer,
  version: (info) => info.region.epoch.version,
};

/** `/region/id/7` and `/region/key/abc`. */
export function regionPage(
  context: ServiceContext,
  [by, which = '']: readonly string[],
  query: Address['query'],
): Page | undefined {
  const { tree } = context.node.placement.cluster;
  if (by === 'id') {
    const id = numberOf(which);
    if (id === undefined || !isSafeId(id)) {
      return badRequest(`${which} is not the id of a region`);
    }
    const info = tree.get(regionId(id));
    return info === undefined ? notFound(`region ${id} not found`) : jsonPage(regionJson(info));
  }
  if (by === 'key') {
    const key = keyOf(which, query);
    if (key === undefined) {
      return badRequest(`${which} is not a hexadecimal key`);
    }
    const info = tree.find(key);
    return info === undefined ? notFound('no region that has reported covers the key') : jsonPage(regionJson(info));
  }
  return undefined;
}

/** `/regions` and what is below it. */
export function regionsPages(
  context: ServiceContext,
  [kind, which = '']: readonly string[],
  query: Address['query'],
): Page | undefined {
  const { cluster } = context.node.placement;
  const { tree } = cluster;
  switch (kind) {
    case undefined:
      return listPage(walk(tree));
    case 'count':
      return jsonPage({ count: tree.size, regions: null });
    case 'key': {
      const start = keyOf(query.get('key') ?? '', query);
      const end = keyOf(query.get('end_key') ?? '', query);
      const limit = numberOf(query.get('limit') ?? String(SCAN_DEFAULT));
      return start === undefined || end === undefined || limit === undefined
        ? badRequest('key, end_key or limit is invalid')
        : regionsPage(tree.scan({ start, end }, Math.min(limit, SCAN_MAX)));
    }
    case 'range-holes':
      return jsonPage(tree.holes(HOLES_MAX).map(({ start, end }) => [start, end].map(hexKey)));
    case 'store':
    case 'sibling': {
      const id = numberOf(which);
      if (id === undefined || !isSafeId(id)) {
        return badRequest(`${which} is not an id`);
      }
      if (kind === 'store') {
        return regionsPage(
          [...tree.ofStore(storeId(id)).peers].map((region) => tree.get(region)).filter((info) => info !== undefined),
        );
      }
      const info = tree.get(regionId(id));
      if (info === undefined) {
        return notFound(`region ${id} not found`);
      }
      const { previous, next } = tree.neighbours(info);
      return regionsPage([previous, next].filter((one) => one !== undefined));
    }
    case 'check': {
      const filter = CHECKS[which];
      return filter === undefined
        ? undefined
        : regionsPage(
            tree
              .scan(EVERYTHING, Number.POSITIVE_INFINITY)
              .filter((info) => matchesFilter(info, filter, cluster, context.clock.monoMs())),
          );
    }
    default: {
      const measure = TOPS[kind];
      const limit = numberOf(query.get('limit') ?? String(TOP_DEFAULT)) ?? TOP_DEFAULT;
      return measure === undefined
        ? undefined
        : regionsPage(
            tree
              .scan(EVERYTHING, Number.POSITIVE_INFINITY)
              .sort((a, b) => measure(b) - measure(a))
              .slice(0, Math.min(limit, SCAN_MAX)),
          );
    }
  }
}
