/** Calls of braid.admin.v1.Admin about checkers and schedulers: their parameters, adding and removing them. */
import { type StoreId, isSafeId, storeId } from '../../base/ids.ts';
import { RpcError, RpcStatus } from '../../env/net.ts';
import type {
  ChangeSchedulerRequest,
  ChangeSchedulerResponse,
  Scheduler as WireScheduler,
} from '../../gen/braid/admin/v1/admin.ts';
import { settingsOf } from '../../pd/cluster/store-info.ts';
import type { PdNode } from '../../pd/pd-node.ts';
import type { Placement } from '../../pd/placement.ts';
import { parametersOf } from '../../pd/schedule/parameters.ts';
import { type SchedulerChange, notAdded } from '../../pd/schedule/scheduler-plan.ts';
import { SchedulerSettings } from '../../pd/schedule/scheduler-settings.ts';
import { SWITCHES, type SwitchName, isSwitchName, switchInfo } from '../../pd/schedule/switches.ts';
import { type Refusal, refuse, unknownSwitch } from '../../pd/schedule/verdict.ts';
import { adminMethods } from '../../rpc/services/admin.ts';
import type { Requested } from '../../pd/change-queue.ts';
import type { Author } from '../../pd/cluster/events.ts';
import { authorOf } from './author.ts';
import { refusalToWire } from './admin-wire.ts';
import type { LeaderServiceBuilder, ServiceContext } from './context.ts';

export function addSchedulerCalls(builder: LeaderServiceBuilder, context: ServiceContext): void {
  const { node } = context;
  const { placement } = node;
  builder
    .checked(adminMethods.listSchedulers, () => {
      const { schedulers } = placement.cluster;
      return { schedulers: SWITCHES.map(({ name }) => schedulerToWire(placement, name, schedulers)) };
    })
    .checked(adminMethods.changeScheduler, async (request, call) => {
      const { name } = request;
      if (!isSwitchName(name)) {
        return refusedWith(unknownSwitch(name));
      }
      const change = changeFromWire(request.change);
      if (change === undefined) {
        return refusedWith(refuse('InvalidArgument', 'the request contains no change', 'add, remove or configure it'));
      }
      const author = { ...authorOf(request.header, call), requireCaller: context.watchCaller(call) };
      return name === 'evict-leader' && change.type !== 'configure' && change.storeId !== undefined
        ? evict(node, request, change.type, change.storeId, author)
        : changeScheduler(node, name, request, change, author);
    });
}

async function changeScheduler(
  node: PdNode,
  name: SwitchName,
  { dryRun, expectVersion }: ChangeSchedulerRequest,
  change: SchedulerChange,
  author: Author & Requested,
): Promise<ChangeSchedulerResponse> {
  const planned = await node.schedulers.change(name, change, {
    dryRun,
    expectVersion,
    ...author,
  });
  if (planned.type === 'refused') {
    return refusedWith(planned.refusal);
  }
  const { record } = planned.value;
  const { schedulers } = node.placement.cluster;
  const view = new SchedulerSettings(schedulers.configured);
  view.load([record ?? schedulers.record(name)]);
  return { scheduler: schedulerToWire(node.placement, name, view), changed: record !== undefined };
}

/** To be about a store is a setting of that store, and the version is that of the store's settings. */
async function evict(
  node: PdNode,
  { dryRun, expectVersion }: ChangeSchedulerRequest,
  type: 'add' | 'remove',
  id: StoreId,
  author: Author & Requested,
): Promise<ChangeSchedulerResponse> {
  const { placement } = node;
  const { cluster } = placement;
  const absent = type === 'add' ? notAdded(cluster, 'evict-leader') : undefined;
  if (absent !== undefined) {
    return refusedWith(absent);
  }
  const change = { leadersEvicted: type === 'add' };
  const planned = placement.stores.planStoreSettings(id, change, expectVersion);
  if (planned.type === 'refused') {
    return refusedWith(planned.refusal);
  }
  const isEvicted = settingsOf(cluster.store(id)).leadersEvicted;
  if (!dryRun) {
    const refusal = await node.stores.manager.setSettings(id, change, { ...author, expectVersion });
    if (refusal !== undefined) {
      return refusedWith(refusal);
    }
  }
  const now = schedulerToWire(placement, 'evict-leader', cluster.schedulers);
  const others = now.storeIds.filter((other) => other !== id);
  const storeIds = type === 'add' ? [...others, id].sort((a, b) => a - b) : others;
  return { refusal: undefined, scheduler: { ...now, storeIds }, changed: isEvicted !== change.leadersEvicted };
}

const refusedWith = (refusal: Refusal): ChangeSchedulerResponse => ({
  refusal: refusalToWire(refusal),
  changed: false,
});

function changeFromWire(change: ChangeSchedulerRequest['change']): SchedulerChange | undefined {
  switch (change?.$case) {
    case 'add':
    case 'remove': {
      const { storeId: id } = change.value;
      if (id !== 0 && !isSafeId(id)) {
        throw new RpcError(RpcStatus.INVALID_ARGUMENT, `${id} is not an id`);
      }
      return { type: change.$case, storeId: id === 0 ? undefined : storeId(id) };
    }
    case 'configure': {
      const { set, reset, resetAll } = change.value;
      return { type: 'configure', set, reset: resetAll ? 'all' : reset };
    }
    case undefined:
      return undefined;
  }
}

/** @param settings those in force, or those that a dry run would leave */
function schedulerToWire(placement: Placement, name: SwitchName, settings: SchedulerSettings): WireScheduler {
  const { kind, description, isOptional } = switchInfo(name);
  const { cluster, coordinator, switches } = placement;
  const { stores, version } = settings.record(name);
  const isOn = switches.isOn(name);
  const absent = isOptional === true ? 'not-added' : 'removed';
  const state = settings.isPresent(name) ? (isOn ? 'on' : 'off') : absent;
  return {
    name,
    kind,
    description,
    state,
    idleReason: state === 'on' && cluster.schedulers.isPresent(name) ? (coordinator.idleReason(name) ?? '') : '',
    offUntilUnixMs: switches.offUntilWallMs(name) ?? 0,
    storeIds:
      name === 'evict-leader'
        ? cluster
            .stores()
            .filter((info) => settingsOf(info).leadersEvicted)
            .map(({ record }) => record.store.id)
        : [...stores],
    version,
    parameters: parametersOf(name).map((spec) => ({
      name: spec.name,
      unit: spec.unit,
      description: spec.description,
      value: settings.valueOf(name, spec),
      defaultValue: spec.defaultOf(settings.configured),
      min: spec.minOf(settings.configured),
      max: spec.maxOf(settings.configured),
    })),
  };
}
