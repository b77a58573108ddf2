/**
 * Splits; the file to read first. The part on the right keeps the region's id and log, the others are its children.
 *
 * ```text
 * leader   'split-check-tick' ─► measure.ts ─► 'split-checked': too large ─┐
 *                                          └─► too much to do ─────────────┤
 *          'admin' split at these keys, or in the middle ──────────────────┴► startSplit ─► placement service: ids
 *          'split-ids' ─► BatchSplit entry ─► log, committed
 * every    'apply' ─► execute.ts: the descriptors of all parts in one batch ─► disk
 * replica     └─► 'applied' ─► onSplitApplied: the map of ranges ─► birth.ts: the children here, with what was written to them
 * leader                                    ─► answer; its children campaign at once
 * ```
 */
import { compareBytes } from '../../base/bytes.ts';
import { isBeforeEnd } from '../../base/key-range.ts';
import type { RegionError } from '../../codec/region-error.ts';
import type { AdminRefusal, AdminRequest, SplitIdsResult } from '../messages.ts';
import { type Region, SPLIT_KEYS_MAX } from '../../meta/region.ts';
import type { StepRefusalCode } from '../../meta/step-refusal.ts';
import { keyProblem } from '../log/limits.ts';
import { answerAdmin, checkAdmin, proposeAdmin } from '../admin-proposal.ts';
import { askForReport } from '../report/heartbeat.ts';
import type { Replica } from '../replica.ts';
import type { SplitCause } from '../counters.ts';
import { createChild } from './birth.ts';
import { isLarge } from './limits.ts';
import { followPlan, nextOfPlan } from './plan.ts';
import { splitsOf, takeHalfSplits } from './state.ts';
import { freshnessOfPart } from '../freshness/freshness.ts';

/** The longest pause after PD has refused a split, in size checks. It is half a minute by default. */
const PAUSE_CHECKS_MAX = 15;

export const mayAskForSplit = ({ ctx, splits }: Replica): boolean =>
  splits.refusals === 0 || ctx.clock.monoMs() >= splits.askAtMs;

/** Returns whether it is time to ask PD again. In an early phase, a region has a plan although it is not large. */
export function isSplitDue(replica: Replica): boolean {
  const { isIndivisible, refusals, plan } = replica.splits;
  return (isLarge(replica) ? !isIndivisible : refusals > 0 && plan !== undefined) && mayAskForSplit(replica);
}

const respondAll = (requests: readonly AdminRequest[], answer: Parameters<AdminRequest['respond']>[0]): void =>
  requests.forEach((request) => request.respond(answer));

function checkKeys(replica: Replica, keys: readonly Uint8Array[]): AdminRefusal | undefined {
  const { range } = replica.region;
  if (keys.length === 0 || keys.length > SPLIT_KEYS_MAX) {
    return { code: 'BadSplitKeys', message: `a split needs 1 to ${SPLIT_KEYS_MAX} keys, got ${keys.length}` };
  }
  let previous = range.start;
  for (const key of keys) {
    const problem = keyProblem(key, replica.ctx.config.keySizeMaxBytes);
    if (problem !== undefined) {
      return { code: 'BadSplitKeys', message: `region ${replica.regionId} cannot be split at this key: ${problem}` };
    }
    if (compareBytes(key, previous) <= 0 || !isBeforeEnd(key, range.end)) {
      return {
        code: 'BadSplitKeys',
        message: `split keys must be increasing and strictly inside region ${replica.regionId}`,
      };
    }
    previous = key;
  }
  return undefined;
}

/** Goes on with the plan for the region as it is; false if there is none, or if PD has just refused it. */
export function continuePlan(replica: Replica): boolean {
  const next = mayAskForSplit(replica) ? nextOfPlan(replica) : undefined;
  if (next !== undefined) {
    startSplit(replica, next.keys, [], next.cause);
  }
  return next !== undefined;
}

/** Splits at `keys`: asks for ids first. Answers every request exactly once. */
export function startSplit(
  replica: Replica,
  keys: readonly Uint8Array[],
  requests: readonly AdminRequest[],
  cause: SplitCause,
): void {
  const refusal = checkAdmin(replica, 'batch-split');
  if (refusal !== undefined) {
    respondAll(requests, refusal);
    return;
  }
  const splits = splitsOf(replica);
  const bad = checkKeys(replica, keys);
  const busy: AdminRefusal | undefined = splits.pending && {
    code: 'SplitRunning',
    message: `region ${replica.regionId} is already being split`,
  };
  const rejected = bad ?? busy;
  if (rejected !== undefined) {
    respondAll(requests, { type: 'rejected', refusal: rejected });
    return;
  }
  askForIds(replica, keys, requests, cause);
}

/** Without keys, this only finds out whether PD would allow a split, which saves the scan for keys if it would not. */
export function askForIds(
  replica: Replica,
  keys: readonly Uint8Array[],
  requests: readonly AdminRequest[],
  cause: SplitCause,
): void {
  const splits = splitsOf(replica);
  const attempt = ++splits.attempt;
  splits.pending = { attempt, keys, epochVersion: replica.region.epoch.version, requests, cause };
  const { ctx, regionId } = replica;
  ctx.pd.askBatchSplit(replica.region, Math.max(1, keys.length), cause, keys).then(
    (ids) => ctx.router.toReplica(regionId, { type: 'split-ids', attempt, ids, failure: '' }),
    (error: unknown) =>
      ctx.router.toReplica(regionId, { type: 'split-ids', attempt, ids: undefined, failure: String(error) }),
  );
}

/** PD answered. */
export function onSplitIds(
  replica: Replica,
  attempt: number,
  ids: readonly SplitIdsResult[] | undefined,
  failure: string,
): void {
  const splits = splitsOf(replica);
  const { pending } = splits;
  if (pending === undefined || pending.attempt !== attempt) {
    return;
  }
  splits.pending = undefined;
  const { keys, requests, cause } = pending;
  const reject = (code: StepRefusalCode, message: string): void => {
    replica.log.info({ code, reason: message }, 'split not executed');
    respondAll(requests, { type: 'rejected', refusal: { code, message } });
  };
  if (ids === undefined) {
    const { clock, config } = replica.ctx;
    splits.askAtMs = clock.monoMs() + Math.min(2 ** splits.refusals - 1, PAUSE_CHECKS_MAX) * config.splitCheckMs;
    if (splits.refusals++ === 0 || requests.length > 0) {
      reject('NoIds', `PD returned no ids: ${failure}`);
    }
    return;
  }
  splits.refusals = 0;
  if (keys.length === 0) {
    // The next size check scans for split keys, unless a scan is already running.
    replica.size.noteWritten(splits.isMeasuring ? 0 : replica.size.bytes, 0);
    return;
  }
  if (ids.length !== keys.length || ids.some((i) => i.newPeerIds.length !== replica.region.peers.length)) {
    reject('BadIds', 'PD returned ids for another membership');
    return;
  }
  if (pending.epochVersion !== replica.region.epoch.version) {
    reject(
      'Overtaken',
      `region ${replica.regionId} went from version ${pending.epochVersion} to ${replica.region.epoch.version} while ids were being allocated`,
    );
    return;
  }
  const refusal = checkAdmin(replica, 'batch-split');
  if (refusal !== undefined) {
    respondAll(requests, refusal);
    return;
  }
  const children = keys.map((splitKey, i) => {
    const { newRegionId, newPeerIds } = ids[i] as SplitIdsResult;
    return { splitKey, newRegionId, newPeerIds };
  });
  const proposal = proposeAdmin(replica, { type: 'batch-split', children }, (outcome) => {
    for (const request of requests) {
      answerAdmin(request, outcome, 'the split');
    }
  });
  if (proposal.type === 'refused') {
    respondAll(requests, proposal);
    return;
  }
  replica.ctx.meta.counters.splits[cause]++;
  replica.log.info({ children: children.length, index: proposal.index, cause }, 'proposed BatchSplit');
}

/** From here on until it is applied no message may renew the lease for the range that the children take over. */
export function onSplitCommitted(replica: Replica, index: number): void {
  splitsOf(replica).committedIndex = index;
}

/** Answers who waits for a split; the replica is on its way out. */
export function refuseSplits(replica: Replica, error: RegionError): void {
  const splits = splitsOf(replica);
  for (const request of [...takeHalfSplits(splits), ...(splits.pending?.requests ?? [])]) {
    request.respond({ type: 'refused', error });
  }
  splits.pending = undefined;
}

/** BatchSplit is applied and durable. `regions` are all parts in key order, `derived` the one that kept this id. */
export function onSplitApplied(
  replica: Replica,
  derived: Region,
  regions: readonly Region[],
  skipped: ReadonlySet<number>,
): void {
  const { ctx } = replica;
  const { meta } = ctx;
  const before = replica.region;
  meta.redirects.changed(before, replica.regionId, ctx.clock.monoMs());
  meta.removeRange(before);
  replica.region = derived;
  replica.load?.reset();
  meta.regions.set(replica.regionId, derived);
  meta.insertRange(derived);
  const measured = followPlan(replica, before, regions);
  const share = {
    sizeBytes: Math.floor(replica.size.bytes / regions.length),
    keys: Math.floor(replica.size.keys / regions.length),
  };
  const own = measured?.at(-1) ?? share;
  // What nobody has measured is measured at the next look; what was written since may lie in any part.
  const writtenBytes =
    measured === undefined || replica.splits.isMeasuring ? Number.MAX_SAFE_INTEGER : replica.size.written;
  replica.size.set(own.sizeBytes, own.keys, writtenBytes);
  askForReport(replica);
  for (const [i, region] of regions.entries()) {
    if (region.id === derived.id || skipped.has(region.id)) {
      continue;
    }
    createChild(ctx, region, {
      campaign: replica.isLeader,
      ...(measured?.[i] ?? share),
      writtenBytes,
      freshness: freshnessOfPart(replica),
    });
    if (replica.fence !== undefined) {
      ctx.router.toReplica(region.id, { type: 'inherit-fence', reason: replica.fence.reason });
    }
  }
  replica.log.info({ parts: regions.length, version: derived.epoch.version }, 'split');
  if (replica.isLeader) {
    ctx.pd.reportBatchSplit(regions);
  }
}
