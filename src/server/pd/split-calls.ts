/** Splits and scatters that clients ask for: operators are started and, for splits, waited for. */
import { compareBytes, copyBytes, EMPTY_BYTES, equalBytes } from '../../base/bytes.ts';
import { type RegionId, isSafeId, regionId } from '../../base/ids.ts';
import { toWirePeer } from '../../codec/meta-wire.ts';
import { sleep } from '../../env/clock.ts';
import type { ServerCall } from '../../env/net.ts';
import { Context } from '../../gen/kvrpcpb.ts';
import { STEP_REFUSALS } from '../../meta/step-refusal.ts';
import type { Operator } from '../../pd/schedule/operator/operator.ts';
import type { CallerCheck } from '../../pd/change-queue.ts';
import { type Refusal, refuse } from '../../pd/schedule/verdict.ts';
import { tikvMethods } from '../../rpc/services/tikv.ts';
import { callOnce, waitLimitMs } from './call-once.ts';
import type { ServiceContext } from './context.ts';

/** A split that is refused because the region is busy is tried again after this, as long as there is time. */
const RETRY_MS = 100;
const COUNT_WAIT_MS_MAX = 2_000;

/** Returns why the leader would refuse a split in the middle. It is asked, because the reported number of keys can be hours old. */
export async function middleRefusal(
  { node }: ServiceContext,
  call: ServerCall,
  id: RegionId,
): Promise<Refusal | undefined> {
  const { region, leader } = node.placement.cluster.tree.get(id) ?? {};
  const address = leader && node.placement.cluster.store(leader.storeId)?.record.store.address;
  if (region === undefined || leader === undefined || address === undefined) {
    return undefined;
  }
  const context = { ...Context.decode(EMPTY_BYTES), regionId: id, regionEpoch: region.epoch, peer: toWirePeer(leader) };
  const { start: startKey, end: endKey } = region.range;
  const scan = { context, startKey, endKey, limit: 2, keyOnly: true, cf: '', reverse: false };
  const timeoutMs = waitLimitMs(call, COUNT_WAIT_MS_MAX);
  const reply = await callOnce(node.env.net, address, tikvMethods.rawScan, scan, timeoutMs).catch(() => undefined);
  // Without an answer, the plan stands and the leader decides when the split runs.
  return reply === undefined || reply.regionError !== undefined || reply.kvs.length > 1 || reply.kvs[0]?.error
    ? undefined
    : refuse('NothingToSplit', `region ${id} has fewer than two keys`, STEP_REFUSALS.NothingToSplit.hint);
}

/**
 * Makes every key a region border. Returns when all are that can be, or when the time is over; keys that are borders
 * already count as done. Where a store refuses for good, its region is not asked again.
 */
export async function splitRegions(
  context: ServiceContext,
  splitKeys: readonly Uint8Array[],
  budgetMs: number,
  requireCaller: CallerCheck,
): Promise<{ readonly percentage: number; readonly newRegions: number[] }> {
  const { node, clock } = context;
  const { tree } = node.placement.cluster;
  const keys = splitKeys.map(copyBytes).sort(compareBytes);
  const before = new Set(Iterator.from(tree.values()).map(({ region }) => region.id));
  const deadlineMs = clock.monoMs() + budgetMs;
  const hopeless = new Set<Uint8Array>();
  const wanted = (): Uint8Array[] => keys.filter((key) => !hopeless.has(key) && !isBorder(context, key));
  let missing = wanted();
  while (missing.length > 0 && clock.monoMs() < deadlineMs && !node.isClosed) {
    requireCaller();
    const operators = startSplits(context, missing);
    const leftMs = deadlineMs - clock.monoMs();
    await Promise.all([...operators.keys()].map((operator) => node.operatorWaits.wait(operator, Math.max(1, leftMs))));
    for (const [{ reason }, inside] of operators) {
      if (reason?.code === 'StoreRefused') {
        for (const key of inside) {
          hopeless.add(key);
        }
      }
    }
    const asked = missing.length;
    missing = wanted();
    if (missing.length === asked) {
      await sleep(clock, Math.min(RETRY_MS, Math.max(1, deadlineMs - clock.monoMs())), 'pd-split-retry');
      missing = wanted();
    }
  }
  const newRegions = new Set<RegionId>();
  for (const key of keys) {
    for (const info of [tree.findPrevious(key), tree.find(key)]) {
      if (info !== undefined && !before.has(info.region.id)) {
        newRegions.add(info.region.id);
      }
    }
  }
  const done = keys.length - missing.length - hopeless.size;
  return { percentage: keys.length === 0 ? 100 : Math.floor((done * 100) / keys.length), newRegions: [...newRegions] };
}

function isBorder(context: ServiceContext, key: Uint8Array): boolean {
  const info = context.node.placement.cluster.tree.find(key);
  return info !== undefined && equalBytes(info.region.range.start, key);
}

/** One operator per region that contains keys, with these; regions that cannot be split now are left for the next round. */
function startSplits(context: ServiceContext, keys: readonly Uint8Array[]): Map<Operator, readonly Uint8Array[]> {
  const { node } = context;
  const byRegion = Map.groupBy(keys, (key) => node.placement.cluster.tree.find(key)?.region.id);
  const operators = new Map<Operator, readonly Uint8Array[]>();
  for (const [id, inside] of byRegion) {
    const result = id === undefined ? undefined : node.act((placement) => placement.splitRegion(id, inside));
    if (result?.type === 'ok' && result.value.operator !== undefined) {
      operators.set(result.value.operator, inside);
    }
  }
  return operators;
}

/** Starts scattering; answers the ids that could not be scattered. */
export function scatterRegions(context: ServiceContext, ids: readonly number[], group: string): number[] {
  return ids.filter((id) => {
    if (!isSafeId(id)) {
      return true;
    }
    const result = context.node.act((placement) => placement.scatterRegion(regionId(id), group));
    return result.type === 'refused';
  });
}
