/** Calls of braid.admin.v1.Admin that begin, show and end the reload of regions. */
import { isSafeId, storeId } from '../../base/ids.ts';
import { isEmptyRange } from '../../base/key-range.ts';
import type { Reload, ReloadResponse, StartReloadRequest } from '../../gen/braid/admin/v1/admin.ts';
import { maintenanceOf } from '../../meta/maintenance.ts';
import { PAUSE_REASON_MAX } from '../../pd/cluster/pauses.ts';
import { isRunning, type ReloadJob } from '../../pd/reload/job.ts';
import { isMeant } from '../../pd/reload/step.ts';
import { maintenanceRefusal } from '../../pd/schedule/maintenance-rules.ts';
import { type Refusal, type Result, refuse, refused, storeNotFound } from '../../pd/schedule/verdict.ts';
import { adminMethods } from '../../rpc/services/admin.ts';
import { refusalToWire } from './admin-wire.ts';
import type { LeaderServiceBuilder, ServiceContext } from './context.ts';
import type { ServerCall } from '../../env/net.ts';
import { authorOf } from './author.ts';

/** Of the ranges of one reload, which are written with each of its steps. */
const RANGES_MAX = 1_024;
const RANGE_BYTES_MAX = 262_144;

export function addReloadCalls(builder: LeaderServiceBuilder, context: ServiceContext): void {
  const { reloads } = context.node;
  const shown = (job: ReloadJob | undefined): ReloadResponse =>
    job === undefined ? {} : { reload: reloadToWire(job) };
  builder
    .checked(adminMethods.startReload, async (request, call) => {
      const started = await start(context, request, call);
      return started.type === 'refused' ? { refusal: refusalToWire(started.refusal) } : shown(started.value);
    })
    .checked(adminMethods.getReload, () => shown(reloads.job))
    .checked(adminMethods.cancelReload, async ({ header }, call) => {
      await reloads.cancel(authorOf(header, call), context.watchCaller(call));
      return shown(reloads.job);
    });
}

async function start(
  context: ServiceContext,
  request: StartReloadRequest,
  call: ServerCall,
): Promise<Result<ReloadJob>> {
  const { node } = context;
  const { ranges, expectVersion } = request;
  const refusal = node.reloads.busy() ?? sizeRefusal(request) ?? storeRefusal(context, request);
  if (refusal !== undefined) {
    return refused(refusal);
  }
  const order = {
    ...authorOf(request.header, call),
    storeId: request.storeId,
    isAuthoritative: request.authoritative,
    keepsPaused: request.keepPaused,
  };
  const left = ranges.filter((range) => !isEmptyRange(range));
  const regions = left
    .flatMap((range) => node.placement.cluster.tree.scan(range, Number.POSITIVE_INFINITY))
    .filter((info) => isMeant(order, info));
  const [first] = regions;
  if (first === undefined) {
    const where = order.storeId === 0 ? '' : ` on store ${order.storeId}`;
    return refused(refuse('RegionNotFound', `no region${where} holds these keys`, 'see: braid ctl region list'));
  }
  if (expectVersion !== undefined && regions.length > 1) {
    return refused(
      refuse(
        'InvalidArgument',
        `an expected version applies to one region, but ${regions.length} regions are selected`,
        'select one region',
      ),
    );
  }
  const { version } = maintenanceOf(first.region);
  return expectVersion === undefined || expectVersion === version
    ? node.reloads.start(order, left, regions.length, context.watchCaller(call))
    : refused(
        maintenanceRefusal(
          'MaintenanceConflict',
          `region ${first.region.id} is at version ${version} now, not at ${expectVersion}`,
          first.region,
        ),
      );
}

function sizeRefusal({ header, ranges }: StartReloadRequest): Refusal | undefined {
  const { actor = '', reason = '' } = header ?? {};
  if (Math.max(actor.length, reason.length) > PAUSE_REASON_MAX) {
    return refuse(
      'InvalidArgument',
      'the reason or the name is too long',
      `give at most ${PAUSE_REASON_MAX} characters`,
    );
  }
  const bytes = ranges.reduce((sum, range) => sum + range.start.length + range.end.length, 0);
  return ranges.length > RANGES_MAX || bytes > RANGE_BYTES_MAX
    ? refuse(
        'InvalidArgument',
        `the request has ${ranges.length} ranges with ${bytes} bytes of keys; the limits for a reload are ${RANGES_MAX} ranges and ${RANGE_BYTES_MAX} bytes`,
        'name one range, a Partition or a store',
      )
    : undefined;
}

function storeRefusal(
  { node, clock }: ServiceContext,
  { storeId: id, authoritative }: StartReloadRequest,
): Refusal | undefined {
  if (id === 0) {
    return authoritative ? refuse('InvalidArgument', 'no authoritative store was given', 'name the store') : undefined;
  }
  const { cluster } = node.placement;
  const store = isSafeId(id) ? cluster.store(storeId(id)) : undefined;
  if (store === undefined) {
    return storeNotFound(id);
  }
  return authoritative && cluster.liveness(storeId(id), clock.monoMs()) !== 'up'
    ? refuse('StoreDisconnected', `store ${id} cannot read its data now`, 'start or resume it first', { store_id: id })
    : undefined;
}

const reloadToWire = (job: ReloadJob): Reload => ({
  id: job.id,
  state: isRunning(job) ? 'running' : job.isCanceled ? 'canceled' : 'ended',
  by: job.actor,
  reason: job.reason,
  sinceUnixMs: job.sinceWallMs,
  storeId: job.storeId,
  regionId: job.turn?.regionId ?? 0,
  total: job.total,
  done: job.done,
  failed: job.failed,
  results: job.results.map(({ regionId, range, mode, code, message }) => ({
    regionId,
    startKey: range.start,
    endKey: range.end,
    from: mode,
    code,
    message,
  })),
});
