/** Calls of braid.admin.v1.Admin with which people rest, drain, take away, lock and resume regions. */
import { isSafeId, regionId, storeId } from '../../base/ids.ts';
import type {
  MaintenanceResult,
  SetMaintenanceRequest,
  SetMaintenanceResponse,
} from '../../gen/braid/admin/v1/admin.ts';
import {
  AFTER_DRAIN,
  isUndecided,
  type Maintenance,
  MAINTENANCE_MODES,
  type MaintenanceChange,
  maintenanceOf,
} from '../../meta/maintenance.ts';
import type { Author } from '../../pd/cluster/events.ts';
import type { RegionInfo } from '../../pd/cluster/region-info.ts';
import type { PdNode } from '../../pd/pd-node.ts';
import type { MaintenanceWish } from '../../pd/schedule/operator/create.ts';
import { resourceNotFound } from '../../pd/documents/resources.ts';
import {
  type Refusal,
  type Result,
  ok,
  refuse,
  refused,
  regionNotFound,
  storeNotFound,
} from '../../pd/schedule/verdict.ts';
import { adminMethods } from '../../rpc/services/admin.ts';
import { operatorToWire, refusalToWire, regionToWire, storeReply } from './admin-wire.ts';
import { authorOf } from './author.ts';
import type { LeaderServiceBuilder, ServiceContext } from './context.ts';

/** Regions changed by one call at most; whoever asks goes on behind them. */
const REGIONS_PER_CALL_MAX = 128;
/** The word for a region that is taken away until its replicas are compared. */
const RELOAD = 'reload';
/** The words that leave the mode of each region as it is. */
const LOCKING: ReadonlySet<string> = new Set(['lock', 'unlock']);
/** Longest time after which a region serves again by itself. */
const FOR_MAX_MS = 366 * 24 * 60 * 60 * 1_000;

export function addMaintenanceCalls(builder: LeaderServiceBuilder, context: ServiceContext): void {
  const { node } = context;
  builder.checked(adminMethods.setMaintenance, async (request, call) => {
    const answer = setMaintenance(context, request, authorOf(request.header, call));
    // Whoever has the answer finds the request in the audit log, whichever member leads then.
    await node.auditor.written();
    return answer;
  });
}

/** Lets stores rest and resumes them. */
export function addStoreMaintenanceCall(builder: LeaderServiceBuilder, context: ServiceContext): void {
  const { node } = context;
  builder.checked(adminMethods.setStoreMaintenance, async (request, call) => {
    const { to, forMs, force, dryRun, expectVersion } = request;
    const isKnown = to === 'paused' || to === 'unavailable' || to === 'available';
    if (!isSafeId(request.storeId) || !isKnown) {
      const refusal = isKnown
        ? storeNotFound(request.storeId)
        : refuse(
            'InvalidArgument',
            `${JSON.stringify(to)} is not a maintenance state of a store`,
            'give paused, unavailable or available',
          );
      return { refusal: refusalToWire(refusal), store: undefined };
    }
    const id = storeId(request.storeId);
    const author = authorOf(request.header, call);
    const wish = to === 'available' ? undefined : { ...author, forMs, force, isUnavailable: to === 'unavailable' };
    const refusal = await node.stores.manager.setPause(id, wish, {
      ...author,
      dryRun,
      requireCaller: context.watchCaller(call),
      expectVersion,
    });
    return storeReply(context, id, refusal);
  });
}

const refusedWith = (refusal: Refusal): SetMaintenanceResponse => ({ refusal: refusalToWire(refusal), results: [] });

function setMaintenance(
  context: ServiceContext,
  request: SetMaintenanceRequest,
  author: Author,
): SetMaintenanceResponse {
  const { node } = context;
  const wish = wishOf(node, request, author);
  if (wish.type === 'refused') {
    return refusedWith(wish.refusal);
  }
  const named = regionsOf(node, request.which);
  if (named.type === 'refused') {
    return refusedWith(named.refusal);
  }
  const all = named.value;
  const regions = all.slice(0, REGIONS_PER_CALL_MAX);
  const next = all[REGIONS_PER_CALL_MAX];
  if (request.expectVersion !== undefined && regions.length !== 1) {
    const hint = 'select one region, or omit the version';
    return refusedWith(
      refuse(
        'InvalidArgument',
        `an expected version applies to one region, but ${all.length} regions are selected`,
        hint,
      ),
    );
  }
  if (request.to === RELOAD && all.length !== 1) {
    const hint = 'reload them one at a time';
    return refusedWith(refuse('InvalidArgument', `${all.length} regions cannot be reloaded in one request`, hint));
  }
  const results = regions.map((info) => changeOne(context, info, wish.value, request, author));
  const [only] = results;
  return {
    refusal: results.length === 1 ? only?.refusal : undefined,
    results,
    rest:
      next === undefined
        ? undefined
        : { start: next.region.range.start, end: all.at(-1)?.region.range.end ?? new Uint8Array(0) },
  };
}

/** What a wish means for a region in this state. */
function wishFor(state: Maintenance, wish: MaintenanceWish, request: SetMaintenanceRequest): MaintenanceWish {
  const { mode, lock, resumeAtMs } = state;
  const isAboutLock = LOCKING.has(request.to);
  // The lock that a reload leaves guards replicas that differ.
  const isOwn = isAboutLock && lock?.kind === 'operator' && state.by === wish.by && !isUndecided(state);
  const under = lock !== undefined && (request.force || isOwn) ? { holder: lock.holder } : {};
  if (isAboutLock) {
    return {
      ...wish,
      ...under,
      to: mode,
      resumeAtMs,
      reason: wish.reason || (mode === 'available' ? '' : state.reason),
      // The mode is that of the last report, which may be outdated.
      expectVersion: wish.expectVersion ?? state.version,
      ...(request.to === 'lock' ? { lock: { kind: 'operator', returnsTo: 'resume', storeId: 0 } } : {}),
    };
  }
  return {
    ...wish,
    ...under,
    // A region that drains serves as far as it may: resuming it can only mean to end that.
    to: wish.to === 'resume' && mode === 'draining' ? 'available' : wish.to,
    ...(wish.lock !== undefined && request.keepPaused && mode === 'paused'
      ? { lock: { ...wish.lock, returnsTo: 'paused' } }
      : {}),
  };
}

function changeOne(
  { node, clock }: ServiceContext,
  info: RegionInfo,
  wish: MaintenanceWish,
  request: SetMaintenanceRequest,
  { certificate }: Author,
): MaintenanceResult {
  const { dryRun } = request;
  const region = regionToWire(info, node.placement, clock.monoMs());
  const options = { actor: wish.by, certificate, dryRun, ...(wish.reason === '' ? {} : { note: wish.reason }) };
  const own = wishFor(maintenanceOf(info.region), wish, request);
  const result = node.act((placement) => placement.maintain(info.region.id, own, options));
  if (result.type === 'refused') {
    return { region, refusal: refusalToWire(result.refusal) };
  }
  const { operator } = result.value;
  return { region, operator: operator && operatorToWire(operator, node.placement.cluster.config, dryRun) };
}

function wishOf(node: PdNode, request: SetMaintenanceRequest, author: Author): Result<MaintenanceWish> {
  const { header, to, forMs, expectVersion } = request;
  const target =
    to === RELOAD || LOCKING.has(to)
      ? 'unavailable'
      : [...MAINTENANCE_MODES, 'resume' as const].find((word) => word === to);
  if (target === undefined) {
    const words = MAINTENANCE_MODES.join(', ');
    return refused(
      refuse(
        'InvalidArgument',
        `${JSON.stringify(to)} is not a maintenance state`,
        `give ${words}, resume, lock, unlock or ${RELOAD}`,
      ),
    );
  }
  const afterDrain = [...AFTER_DRAIN, 'none' as const].find((word) => word === request.afterDrain);
  if (request.afterDrain !== '' && (afterDrain === undefined || to !== 'draining')) {
    const hint = `a follow-up action applies only to draining: ${AFTER_DRAIN.join(', ')} or none`;
    return refused(refuse('InvalidArgument', `${JSON.stringify(request.afterDrain)} cannot follow ${to}`, hint));
  }
  if (forMs > FOR_MAX_MS || (forMs > 0 && to !== 'paused' && to !== 'unavailable')) {
    const hint = `a region can be paused or unavailable for at most ${FOR_MAX_MS / 86_400_000} days`;
    return refused(refuse('InvalidArgument', `${forMs} ms is not a valid duration for the state ${to}`, hint));
  }
  const refusal = to === RELOAD ? node.reloads.busy() : undefined;
  if (refusal !== undefined) {
    return refused(refusal);
  }
  const resumeAtMs = forMs === 0 ? ok(0) : endOf(node, forMs);
  if (resumeAtMs.type === 'refused') {
    return resumeAtMs;
  }
  return ok({
    to: target satisfies MaintenanceChange['to'],
    ...(to === RELOAD ? { lock: { kind: 'reload', returnsTo: 'resume', storeId: 0 } } : {}),
    ...(afterDrain === undefined ? {} : { afterDrain }),
    expectVersion,
    reason: header?.reason ?? '',
    by: author.actor,
    resumeAtMs: resumeAtMs.value,
  });
}

/** By the clock that the leaders of regions go by. */
function endOf(node: PdNode, forMs: number): Result<number> {
  const nowMs = node.processes.nowMs();
  return nowMs === undefined
    ? refused(refuse('Idle', 'the cluster time is not known yet', 'retry in a moment, or omit the duration'))
    : ok(Math.floor(nowMs) + forMs);
}

/** Whatever has a part of what is named, in key order. */
function regionsOf(node: PdNode, which: SetMaintenanceRequest['which']): Result<readonly RegionInfo[]> {
  const { cluster, resources } = node.placement;
  const { tree } = cluster;
  const scan = (range: { readonly start: Uint8Array; readonly end: Uint8Array }): Result<readonly RegionInfo[]> => {
    const found = tree.scan({ start: range.start, end: range.end }, Number.POSITIVE_INFINITY);
    return found.length === 0 ? refused(uncovered()) : ok(found);
  };
  switch (which?.$case) {
    case 'regionId': {
      const info = isSafeId(which.value) ? tree.get(regionId(which.value)) : undefined;
      return info === undefined ? refused(regionNotFound(which.value)) : ok([info]);
    }
    case 'key': {
      const info = tree.find(which.value);
      return info === undefined ? refused(uncovered()) : ok([info]);
    }
    case 'range':
      return scan(which.value);
    case 'partition': {
      const partition = resources.store.partition(which.value);
      return partition === undefined ? refused(resourceNotFound('Partition', which.value)) : scan(partition.spec.range);
    }
    case undefined:
      return refused(
        refuse('InvalidArgument', 'no region was selected', 'name a region, a key, a range or a Partition'),
      );
  }
}

const uncovered = (): Refusal =>
  refuse('RegionNotFound', 'no known region covers the keys at the moment', 'retry: a leader will report soon');
