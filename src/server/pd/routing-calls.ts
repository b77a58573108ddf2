/** Look-ups of regions by key and id, one by one, by range, and in batches on a stream. */
import { compareBytes, equalBytes } from '../../base/bytes.ts';
import { type KeyRange, compareEnds, isBeforeEnd } from '../../base/key-range.ts';
import { toRegionId } from '../../codec/meta-wire.ts';
import {
  ErrorType,
  type GetRegionResponse,
  type QueryRegionRequest,
  type QueryRegionResponse,
  type Region as RegionEntry,
  type RegionResponse,
  type ScanRegionsResponse,
} from '../../gen/pdpb.ts';
import type { RegionInfo } from '../../pd/cluster/region-info.ts';
import { toRpcError } from '../../rpc/service-builder.ts';
import { pdMethods } from '../../rpc/services/pd.ts';
import type { LeaderServiceBuilder, ServiceContext } from './context.ts';
import { leaderOrNone, regionReply, routeToWire } from './wire.ts';

export function addRoutingCalls(builder: LeaderServiceBuilder, context: ServiceContext): void {
  const { cluster } = context.node.placement;
  const { tree } = cluster;
  const { keys } = context;
  const toWire = (info: RegionInfo): RegionEntry => routeToWire(info, keys);
  const reply = (info: RegionInfo | undefined): GetRegionResponse =>
    regionReply(context.notBootstrapped() ?? context.header(), info, keys);
  const rangeOf = ({ startKey, endKey }: { startKey: Uint8Array; endKey: Uint8Array }): KeyRange => ({
    start: keys.keyOf(startKey),
    end: keys.keyOf(endKey),
  });
  builder
    .checked(pdMethods.getRegion, ({ regionKey }) => reply(cluster.routeTo(keys.keyOf(regionKey))))
    .checked(pdMethods.getPrevRegion, ({ regionKey }) => reply(tree.findPrevious(keys.keyOf(regionKey))))
    .checked(pdMethods.getRegionByID, ({ regionId }) => reply(tree.get(toRegionId(regionId))))
    .checked(pdMethods.scanRegions, (request): ScanRegionsResponse => {
      const limit = request.limit > 0 ? request.limit : Number.POSITIVE_INFINITY;
      const found = tree.scan(rangeOf(request), limit);
      return {
        header: context.notBootstrapped() ?? context.header(),
        regionMetas: found.map((info) => keys.regionToWire(info.region)),
        leaders: found.map(leaderOrNone),
        regions: found.map(toWire),
      };
    })
    .checked(pdMethods.batchScanRegions, (request) => {
      const ranges = request.ranges.map(rangeOf);
      const limit = request.limit > 0 ? request.limit : Number.POSITIVE_INFINITY;
      const missing = context.notBootstrapped();
      if (missing !== undefined) {
        return { header: missing, regions: [] };
      }
      if (!areSorted(ranges)) {
        return {
          header: context.errorHeader(ErrorType.UNKNOWN, 'the ranges must be sorted and must not overlap'),
          regions: [],
        };
      }
      const scanned = scanRanges(context, ranges, limit);
      if (request.containAllKeyRange && scanned.hole) {
        return {
          header: context.errorHeader(
            ErrorType.REGIONS_NOT_CONTAIN_ALL_KEY_RANGE,
            'some keys are currently not covered by any known region',
          ),
          regions: [],
        };
      }
      return { header: context.header(), regions: scanned.regions.map(toWire) };
    })
    .stream(pdMethods.queryRegion, (stream, call) => {
      stream.onMessage = (request) => {
        try {
          context.check(request.header, call);
          stream.send(answerQuery(context, request));
        } catch (cause) {
          const error = toRpcError(cause);
          stream.cancel(error.status, error.message);
        }
      };
      stream.onHalfClose = () => stream.end();
    });
}

function areSorted(ranges: readonly KeyRange[]): boolean {
  return ranges.every((range, i) => {
    const before = ranges[i - 1];
    const isRange = range.end.length === 0 || compareBytes(range.start, range.end) < 0;
    return isRange && (before === undefined || (before.end.length > 0 && compareBytes(before.end, range.start) <= 0));
  });
}

/** Regions of all ranges, each once; `hole` tells whether some key of a completely scanned range is in none. */
function scanRanges(
  context: ServiceContext,
  ranges: readonly KeyRange[],
  limit: number,
): { readonly regions: RegionInfo[]; readonly hole: boolean } {
  const regions: RegionInfo[] = [];
  let hole = false;
  for (const range of ranges) {
    const left = limit - regions.length;
    if (left <= 0) {
      break;
    }
    const found = context.node.placement.cluster.tree.scan(range, left);
    hole ||= hasHole(range, found, found.length >= left);
    regions.push(...found.filter((info) => info !== regions.at(-1)));
  }
  return { regions, hole };
}

/** A range cut short by the limit is complete as far as it goes. */
function hasHole(range: KeyRange, found: readonly RegionInfo[], cut: boolean): boolean {
  let at = range.start;
  for (const info of found) {
    const { start, end } = info.region.range;
    if (compareBytes(start, at) > 0) {
      return true;
    }
    if (end.length === 0) {
      return false;
    }
    at = end;
  }
  if (cut && found.length > 0) {
    return false;
  }
  return (
    found.length === 0 || (isBeforeEnd(at, range.end) && compareEnds(at, range.end) < 0 && !equalBytes(at, range.end))
  );
}

/** One batch: exactly one entry per key, 0 for a miss; regions by id, each once. */
function answerQuery(context: ServiceContext, request: QueryRegionRequest): QueryRegionResponse {
  const { cluster } = context.node.placement;
  const { tree } = cluster;
  const regionsById = new Map<number, RegionResponse>();
  const add = (info: RegionInfo | undefined): number => {
    if (info === undefined) {
      return 0;
    }
    // What a region was, where that is the way to a key, covers what it is now.
    if (!regionsById.has(info.region.id) || tree.get(info.region.id) !== info) {
      regionsById.set(info.region.id, routeToWire(info, context.keys));
    }
    return info.region.id;
  };
  const header = context.notBootstrapped();
  const reply = {
    keyIdMap: request.keys.map((key) => add(cluster.routeTo(context.keys.keyOf(key)))),
    prevKeyIdMap: request.prevKeys.map((key) => add(tree.findPrevious(context.keys.keyOf(key)))),
    regionsById,
  };
  for (const id of request.ids) {
    add(tree.get(toRegionId(id)));
  }
  return { header: header ?? context.header(), ...reply };
}
