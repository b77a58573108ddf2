/** braid.admin.v1.Admin: administration of the cluster. Refusals are values in the answer, never errors of the call. */
import { copyBytes, EMPTY_BYTES } from '../../base/bytes.ts';
import { type RegionId, isSafeId, regionId, storeId } from '../../base/ids.ts';
import { RpcError, RpcStatus, type ServerCall } from '../../env/net.ts';
import {
  type ExplainRequest,
  type GetOperatorRequest,
  type GetRegionRequest,
  type ListRegionsRequest,
  type ListRegionsResponse,
  type OperatorOptions,
  type RequestHeader,
  type SetStoreSettingsRequest,
  SplitPolicy,
  type SubmitOperatorResponse,
  type Switch,
  RegionFilter as WireFilter,
  type StepRefusal as WireStepRefusal,
  StoreTarget as WireTarget,
} from '../../gen/braid/admin/v1/admin.ts';
import { matchesFilter, regionTotals, type RegionFilter } from '../../pd/cluster/statistics.ts';
import type { RegionInfo } from '../../pd/cluster/region-info.ts';
import type { Placement, RequestOptions, Submitted } from '../../pd/placement.ts';
import type { StoreTarget } from '../../pd/stores/store-planner.ts';
import type { StoreSettingsChange } from '../../pd/cluster/store-settings.ts';
import type { Finding } from '../../pd/schedule/explain.ts';
import { mergeWarnings } from '../../pd/schedule/merge-warnings.ts';
import type { Operator } from '../../pd/schedule/operator/operator.ts';
import { SWITCHES, type SwitchInfo } from '../../pd/schedule/switches.ts';
import {
  noStoreYet,
  ok,
  type Refusal,
  refuse,
  refused,
  regionNotFound,
  type Result,
  storeNotFound,
  unknownSwitch,
} from '../../pd/schedule/verdict.ts';
import { adminMethods } from '../../rpc/services/admin.ts';
import type { AccessReports } from './access-reports.ts';
import { askProcesses, runCheck } from './checks/checks.ts';
import type { Author } from '../../pd/cluster/events.ts';
import { authorOf } from './author.ts';
import {
  auditToWire,
  checkToWire,
  eventToWire,
  findingToWire,
  operatorToWire,
  problemToWire,
  processesToWire,
  refusalToWire,
  regionToWire,
  stepRefusalToWire,
  stepsToWire,
  storeReply,
  storesSummary,
  storeToWire,
} from './admin-wire.ts';
import type { LeaderServiceBuilder, ServiceContext } from './context.ts';
import { runningStoreRefusal } from './destroyed-store.ts';
import { inheritedToWire } from './inherited-wire.ts';
import { addKeptRangeCalls } from './kept-range-calls.ts';
import { memberToWire } from './member-calls.ts';
import { awaitBriefObstacles, withStoreReports } from './merge-calls.ts';
import { addRangeMergeCall } from './range-merge-call.ts';
import { middleRefusal } from './split-calls.ts';

/** Regions, events and operators in one answer at most. */
const REGIONS_PER_ANSWER_MAX = 1_024;
const EVENTS_PER_ANSWER_MAX = 1_000;
const AUDIT_PER_ANSWER_MAX = 1_000;
const HOLES_PER_ANSWER_MAX = 64;
/** Longest time an answer about an operator is held back. */
const OPERATOR_WAIT_MAX_MS = 30_000;

export function addAdminService(builder: LeaderServiceBuilder, context: ServiceContext, access: AccessReports): void {
  addStatusCalls(builder, context, access);
  addStoreCalls(builder, context);
  addRegionCalls(builder, context);
  addChangeCalls(builder, context);
  addRangeMergeCall(builder, context);
  addKeptRangeCalls(builder, context);
  addOperatorCalls(builder, context);
  addSettingCalls(builder, context);
}

/** Ids from outside: out of range is an error of the request, not of the program. */
function id<T>(make: (value: number) => T, value: number): T {
  if (!isSafeId(value)) {
    throw new RpcError(RpcStatus.INVALID_ARGUMENT, `${value} is not an id`);
  }
  return make(value);
}

function addStatusCalls(builder: LeaderServiceBuilder, context: ServiceContext, access: AccessReports): void {
  const { node } = context;
  const { placement } = node;
  builder.checked(adminMethods.getStatus, async (request, call) => {
    const told = await context.waitFor(call, askProcesses(context, call, request.check));
    node.requireLead();
    const { problems, warnings = [], suggestions = [], examined } = runCheck(context, access, request, told);
    const nowMs = context.clock.monoMs();
    const totals = regionTotals(placement.cluster, nowMs);
    const warmup = placement.coordinator.warmup();
    const processes = node.processes.status();
    return {
      clusterId: String(node.clusterId),
      bootstrapped: node.isBootstrapped,
      members: context.members().members.map((member) => memberToWire(member, context.scheme)),
      stores: storesSummary(placement, nowMs),
      regions: {
        ...totals,
        holes: node.isBootstrapped ? placement.cluster.tree.holes(HOLES_PER_ANSWER_MAX).length : 0,
        reported: placement.cluster.tree.reportedCount,
      },
      runningOperators: placement.controller.running().length,
      problems: problems.map(problemToWire),
      warnings: warnings.map(problemToWire),
      suggestions,
      examined,
      processes: processesToWire(processes),
      warmup: {
        done: warmup.done,
        reportedRegions: warmup.reportedRegions,
        knownRegions: warmup.knownRegions,
        elapsedMs: Math.floor(warmup.elapsedMs),
        limitMs: placement.cluster.config.warmupMaxMs,
      },
      maxReplicas: placement.cluster.config.maxReplicas,
      uptimeMs: Math.floor(nowMs - node.startedMs),
    };
  });
  builder.unary(adminMethods.listEvents, async (request, call) => {
    // An audited event is hidden until it is durable, but a caller that has seen an operator succeed expects its event.
    await node.auditor.written();
    context.check(request.header, call);
    const limit = request.limit === 0 ? EVENTS_PER_ANSWER_MAX : Math.min(request.limit, EVENTS_PER_ANSWER_MAX);
    const term = context.member.group.leadTerm ?? 0;
    const isOtherLead = request.afterTerm !== 0 && request.afterTerm !== term;
    return {
      events: placement.events.after(isOtherLead ? 0 : request.afterSequence, limit).map(eventToWire),
      oldestSequence: placement.events.oldestSequence,
      term,
    };
  });
  builder.checked(adminMethods.listAudit, (request) => {
    const limit = request.limit === 0 ? AUDIT_PER_ANSWER_MAX : Math.min(request.limit, AUDIT_PER_ANSWER_MAX);
    const { audit } = node;
    return {
      entries: audit.after(request.afterSequence, limit).map(auditToWire),
      oldestSequence: audit.entries[0]?.sequence ?? 1,
      lastSequence: audit.lastSequence,
    };
  });
}

const TARGETS: ReadonlyMap<WireTarget, StoreTarget> = new Map([
  [WireTarget.STORE_TARGET_UP, 'up'],
  [WireTarget.STORE_TARGET_REMOVING, 'removing'],
  [WireTarget.STORE_TARGET_REMOVED, 'removed'],
]);

function addStoreCalls(builder: LeaderServiceBuilder, context: ServiceContext): void {
  const { node } = context;
  const { placement } = node;
  builder
    .checked(adminMethods.listStores, (request) => {
      const nowMs = context.clock.monoMs();
      return {
        stores: placement.cluster
          .stores()
          .filter((info) => request.includeRemoved || info.record.store.state !== 'tombstone')
          .map((info) => storeToWire(info, node, nowMs)),
      };
    })
    .checked(adminMethods.getStore, (request) => {
      const info = placement.cluster.store(id(storeId, request.storeId));
      return info === undefined
        ? { refusal: refusalToWire(storeNotFound(request.storeId)), store: undefined }
        : { refusal: undefined, store: storeToWire(info, node, context.clock.monoMs()) };
    })
    .checked(adminMethods.setStoreSettings, async (request, call) => {
      const store = id(storeId, request.storeId);
      const refusal = await node.stores.manager.setSettings(store, settingsChangeOf(request), {
        requireCaller: context.watchCaller(call),
        ...authorOf(request.header, call),
        expectVersion: request.expectVersion,
      });
      return storeReply(context, store, refusal);
    })
    .checked(adminMethods.setStoreState, async (request, call) => {
      const target = TARGETS.get(request.target);
      if (target === undefined) {
        return {
          refusal: refusalToWire(
            refuse('InvalidArgument', 'no target state was given', 'give up, removing or removed'),
          ),
        };
      }
      const store = id(storeId, request.storeId);
      const isDestroyed = request.physicallyDestroyed && target !== 'up';
      const running = isDestroyed ? await context.waitFor(call, runningStoreRefusal(node, store)) : undefined;
      const refusal =
        running ??
        (await node.stores.manager.setState(store, target, {
          physicallyDestroyed: request.physicallyDestroyed,
          dryRun: request.dryRun,
          requireCaller: context.watchCaller(call),
          ...authorOf(request.header, call),
          expectVersion: request.expectVersion,
        }));
      return storeReply(context, store, refusal);
    });
}

/** @throws RpcError when both a limit and none is asked for */
function settingsChangeOf(request: SetStoreSettingsRequest): StoreSettingsChange {
  if (request.clearLimit && request.limitPerMinute !== undefined) {
    throw new RpcError(RpcStatus.INVALID_ARGUMENT, 'the request both sets and clears a limit');
  }
  return {
    ...(request.leadersEvicted === undefined ? {} : { leadersEvicted: request.leadersEvicted }),
    ...(request.leaderWeight === undefined ? {} : { leaderWeight: request.leaderWeight }),
    ...(request.regionWeight === undefined ? {} : { regionWeight: request.regionWeight }),
    ...(request.clearLimit ? { limitPerMinute: null } : {}),
    ...(request.limitPerMinute === undefined ? {} : { limitPerMinute: request.limitPerMinute }),
    ...(request.labels.length === 0 && !request.replaceLabels
      ? {}
      : { labels: request.labels, replaceLabels: request.replaceLabels }),
  };
}

const FILTERS: ReadonlyMap<WireFilter, RegionFilter> = new Map([
  [WireFilter.REGION_FILTER_ALL, 'all'],
  [WireFilter.REGION_FILTER_WITHOUT_LEADER, 'without-leader'],
  [WireFilter.REGION_FILTER_DOWN_PEER, 'down-peer'],
  [WireFilter.REGION_FILTER_PENDING_PEER, 'pending-peer'],
  [WireFilter.REGION_FILTER_UNDER_REPLICATED, 'under-replicated'],
  [WireFilter.REGION_FILTER_OVER_REPLICATED, 'over-replicated'],
  [WireFilter.REGION_FILTER_JOINT_STATE, 'joint-state'],
  [WireFilter.REGION_FILTER_LEARNER, 'learner'],
  [WireFilter.REGION_FILTER_WITH_OPERATOR, 'with-operator'],
  [WireFilter.REGION_FILTER_PAUSED, 'paused'],
  [WireFilter.REGION_FILTER_MAINTENANCE, 'maintenance'],
]);

function addRegionCalls(builder: LeaderServiceBuilder, context: ServiceContext): void {
  const { placement } = context.node;
  const { tree } = placement.cluster;
  builder
    .checked(adminMethods.listRegions, (request) => listRegions(context, request))
    .checked(adminMethods.getRegion, (request) => {
      const info = findRegion(placement, request.which);
      if (info === undefined) {
        return { refusal: refusalToWire(regionMissing(request.which)) };
      }
      const nowMs = context.clock.monoMs();
      const { previous, next } = tree.neighbours(info);
      return {
        refusal: undefined,
        region: regionToWire(info, placement, nowMs),
        previous: previous === undefined ? undefined : regionToWire(previous, placement, nowMs),
        next: next === undefined ? undefined : regionToWire(next, placement, nowMs),
      };
    });
}

type Which = GetRegionRequest['which'];

function findRegion(placement: Placement, which: Which): RegionInfo | undefined {
  const { tree } = placement.cluster;
  switch (which?.$case) {
    case 'id':
      return tree.get(id(regionId, which.value));
    case 'key':
      return tree.find(which.value);
    case undefined:
      return tree.find(new Uint8Array(0));
  }
}

const regionMissing = (which: Which): Refusal =>
  which?.$case === 'id'
    ? regionNotFound(which.value)
    : refuse('RegionNotFound', 'no known region covers the key at the moment', 'retry: a leader will report soon');

function listRegions(context: ServiceContext, request: ListRegionsRequest): ListRegionsResponse {
  const { placement } = context.node;
  const { tree } = placement.cluster;
  const limit = request.limit === 0 ? REGIONS_PER_ANSWER_MAX : Math.min(request.limit, REGIONS_PER_ANSWER_MAX);
  const filter = FILTERS.get(request.filter) ?? 'all';
  const matches = (info: RegionInfo): boolean =>
    (request.storeId === 0 || info.region.peers.some((peer) => peer.storeId === request.storeId)) &&
    (filter === 'with-operator'
      ? placement.controller.runningOn(info.region.id) !== undefined
      : filter === 'paused'
        ? placement.resources.pauses.on(info) !== undefined
        : matchesFilter(info, filter, placement.cluster, context.clock.monoMs()));
  const found: RegionInfo[] = [];
  let next: RegionInfo | undefined;
  for (const info of tree.scan({ start: request.start, end: request.end }, Number.POSITIVE_INFINITY)) {
    if (found.length === limit) {
      next = info;
      break;
    }
    if (matches(info)) {
      found.push(info);
    }
  }
  const nowMs = context.clock.monoMs();
  return {
    regions: found.map((info) => regionToWire(info, placement, nowMs)),
    more: next !== undefined,
    nextStart: next?.region.range.start ?? new Uint8Array(0),
    holes: context.node.isBootstrapped
      ? tree.holes(HOLES_PER_ANSWER_MAX).map((hole) => ({ startKey: hole.start, endKey: hole.end }))
      : [],
  };
}

function optionsOf({ reason, ...author }: Author, options: OperatorOptions | undefined): RequestOptions {
  const note = options?.reason || reason;
  return {
    ...author,
    dryRun: options?.dryRun ?? false,
    ...(note === '' ? {} : { note }),
    ...(options?.expectEpoch === undefined ? {} : { expectEpoch: options.expectEpoch }),
  };
}

/** Requests that start operators. */
function addChangeCalls(builder: LeaderServiceBuilder, context: ServiceContext): void {
  const submit = async (
    request: { readonly header?: RequestHeader | undefined; readonly options?: OperatorOptions | undefined },
    call: ServerCall,
    start: (placement: Placement, options: RequestOptions) => Result<Submitted>,
  ): Promise<SubmitOperatorResponse> => {
    context.check(request.header, call);
    const resumedId = request.options?.resumes;
    const resumes = resumedId === undefined ? undefined : context.node.placement.outcomes.inherited(resumedId);
    if (resumedId !== undefined && (resumes?.state !== 'missed' || resumes.canceledBy !== undefined)) {
      return { refusal: undefined, operator: undefined, nothingToDo: true };
    }
    const options = { ...optionsOf(authorOf(request.header, call), request.options), resumes };
    const result = context.node.isBootstrapped
      ? context.node.act((placement) => start(placement, options))
      : refused<Submitted>(noStoreYet());
    const answer = submitted(context, result, options.dryRun === true);
    // Whoever has the answer finds the request in the audit log, whichever member leads then.
    await context.node.auditor.written();
    return answer;
  };
  builder
    .unary(adminMethods.moveRegion, (request, call) =>
      submit(request, call, (placement, options) =>
        placement.moveRegion(
          id(regionId, request.regionId),
          id(storeId, request.fromStore),
          id(storeId, request.toStore),
          options,
        ),
      ),
    )
    .unary(adminMethods.migrateRegion, (request, call) =>
      submit(request, call, (placement, options) => {
        const { to, fromStore } = request;
        const region = id(regionId, request.regionId);
        const from = fromStore === 0 ? {} : { from: id(storeId, fromStore) };
        return to === undefined
          ? refused(refuse('InvalidArgument', 'no destination was given', 'name a store or an engine'))
          : placement.migrateRegion(
              region,
              to.$case === 'engine' ? { toEngine: to.value } : { toStore: id(storeId, to.value), ...from },
              options,
            );
      }),
    )
    .checked(adminMethods.mergeRegion, async (request, call) => {
      const [source, target] = [id(regionId, request.sourceId), id(regionId, request.targetId)];
      await awaitBriefObstacles(context, call, source, target);
      return submit(request, call, (placement, options) => {
        const warnings = mergeWarnings(placement.coordinator.mergeContext(), source, target);
        const result = placement.mergeRegions(source, target, options);
        return result.type === 'ok'
          ? ok({ ...result.value, warnings: [...(result.value.warnings ?? []), ...warnings] })
          : result;
      });
    })
    .checked(adminMethods.splitRegion, async (request, call) => {
      const region = id(regionId, request.regionId);
      const hasKeys = request.policy === SplitPolicy.SPLIT_POLICY_USE_KEYS;
      const noMiddle = !hasKeys && request.options?.dryRun ? await middleRefusal(context, call, region) : undefined;
      return submit(request, call, (placement, options) => {
        if (hasKeys && request.keys.length === 0) {
          return refused(refuse('NoSplitKeys', 'no split keys were given', 'give keys, or split in the middle'));
        }
        const keys = hasKeys ? request.keys.map(copyBytes) : [];
        const result = placement.splitRegion(region, keys, { ...options, force: request.force });
        return result.type === 'ok' && noMiddle !== undefined ? refused(noMiddle) : result;
      });
    })
    .unary(adminMethods.transferLeader, (request, call) =>
      submit(request, call, (placement, options) =>
        placement.transferLeader(id(regionId, request.regionId), id(storeId, request.toStore), options),
      ),
    )
    .unary(adminMethods.addPeer, (request, call) =>
      submit(request, call, (placement, options) =>
        placement.addPeer(
          id(regionId, request.regionId),
          id(storeId, request.storeId),
          request.learner ? 'learner' : 'voter',
          options,
        ),
      ),
    )
    .unary(adminMethods.scatterRegion, (request, call) =>
      submit(request, call, (placement, options) =>
        placement.scatterRegion(
          id(regionId, request.regionId),
          'admin',
          options,
          (request.start ?? request.end) && { start: request.start ?? EMPTY_BYTES, end: request.end ?? EMPTY_BYTES },
        ),
      ),
    )
    .unary(adminMethods.removePeer, (request, call) =>
      submit(request, call, (placement, options) =>
        placement.removePeer(id(regionId, request.regionId), id(storeId, request.storeId), options),
      ),
    );
}

function submitted(context: ServiceContext, result: Result<Submitted>, planned: boolean): SubmitOperatorResponse {
  if (result.type === 'refused') {
    return { refusal: refusalToWire(result.refusal), operator: undefined, nothingToDo: false };
  }
  const { operator, warnings = [] } = result.value;
  return {
    refusal: undefined,
    operator:
      operator === undefined ? undefined : operatorToWire(operator, context.node.placement.cluster.config, planned),
    nothingToDo: operator === undefined,
    warnings: warnings.length === 0 ? undefined : { texts: [...warnings] },
  };
}

type WhichOperator = GetOperatorRequest['which'];

/** The latest one comes first. */
function endedOperators({ controller, outcomes }: Placement): Operator[] {
  const ended = [...controller.history(), ...outcomes.history];
  return outcomes.history.length > 0 ? ended.sort((a, b) => b.finishedWallMs - a.finishedWallMs) : ended;
}

function findOperator(placement: Placement, which: WhichOperator): Operator | undefined {
  const { controller, outcomes } = placement;
  switch (which?.$case) {
    case 'id':
      return (
        controller.find(which.value) ??
        [...outcomes.openMerges(), ...outcomes.history].find((one) => one.id === which.value)
      );
    case 'regionId': {
      const region: RegionId = id(regionId, which.value);
      const isOfRegion = (operator: Operator): boolean => operator.regionId === region;
      return (
        controller.runningOn(region) ??
        outcomes.openMerges().find(isOfRegion) ??
        endedOperators(placement).find(isOfRegion)
      );
    }
    case undefined:
      return undefined;
  }
}

const operatorMissing = (which: WhichOperator): Refusal =>
  which?.$case === 'regionId'
    ? refuse('OperatorNotFound', `region ${which.value} has no operator`, 'list the operators', {
        region_id: which.value,
      })
    : refuse(
        'OperatorNotFound',
        `operator ${which?.value ?? 0} is not known`,
        'check the region itself: PD retains only its latest operators, and forgets most when it restarts or changes its leader',
        {
          operator_id: which?.value ?? 0,
        },
      );

function addOperatorCalls(builder: LeaderServiceBuilder, context: ServiceContext): void {
  const { node } = context;
  const { placement } = node;
  const { controller, cluster } = placement;
  const toWire = (operator: Operator): ReturnType<typeof operatorToWire> => operatorToWire(operator, cluster.config);
  builder
    .checked(adminMethods.listOperators, (request) => {
      const operators = [
        ...placement.outcomes.openMerges(),
        ...controller.running(),
        ...(request.includeWaiting ? controller.waiting() : []),
      ];
      return {
        operators: operators
          .filter((operator) => request.kind === '' || operator.kinds.some((kind) => kind === request.kind))
          .map(toWire),
      };
    })
    .checked(adminMethods.getOperator, async (request, call) => {
      const operator = findOperator(placement, request.which);
      if (operator === undefined) {
        const inherited = request.which?.$case === 'id' ? placement.outcomes.inherited(request.which.value) : undefined;
        return inherited === undefined
          ? { refusal: refusalToWire(operatorMissing(request.which)), operator: undefined }
          : { refusal: undefined, operator: inheritedToWire(inherited, cluster.config) };
      }
      await context.longPoll(call, (signal) =>
        node.operatorWaits.wait(operator, Math.min(request.waitMs, OPERATOR_WAIT_MAX_MS), signal),
      );
      const found = request.asksStores === true ? await withStoreReports(node, call, operator) : toWire(operator);
      return { refusal: undefined, operator: found };
    })
    .checked(adminMethods.finishedOperators, (request) => {
      const isWanted = (region: RegionId, finishedMs: number): boolean =>
        (request.regionId === 0 || region === request.regionId) && finishedMs >= request.sinceUnixMs;
      const limit = request.limit || Infinity;
      const own = endedOperators(placement).filter((operator) => isWanted(operator.regionId, operator.finishedWallMs));
      const inherited = placement.outcomes
        .unfinished()
        .filter((operator) => isWanted(operator.regionId, operator.endedWallMs))
        .map((operator) => inheritedToWire(operator, cluster.config));
      return { operators: [...own.slice(0, limit).map(toWire), ...inherited].slice(0, limit) };
    })
    .checked(adminMethods.cancelOperator, async (request, call) => {
      const operator = findOperator(placement, request.which);
      if (operator === undefined) {
        return { refusal: refusalToWire(operatorMissing(request.which)), operator: undefined };
      }
      const { actor, reason, certificate } = authorOf(request.header, call);
      const refusal = node.act((p) => p.cancelOperator(operator, actor, reason, certificate));
      await node.auditor.written();
      return { refusal: refusal === undefined ? undefined : refusalToWire(refusal), operator: toWire(operator) };
    })
    .checked(adminMethods.explain, (request) => {
      const { which } = request;
      const [findings, missing] = explain(placement, which);
      return {
        refusal: findings === undefined ? refusalToWire(missing) : undefined,
        findings: (findings ?? []).map(findingToWire),
      };
    })
    .checked(adminMethods.explainMerge, (request) => {
      const [source, target] = [id(regionId, request.sourceId), id(regionId, request.targetId)];
      const checks = placement.explainMerge(source, target, request.automatic);
      const hasPassed = checks.every((check) => check.refusal === undefined);
      const plan = hasPassed ? placement.mergeRegions(source, target, { dryRun: true }) : undefined;
      const refusedPlan = plan?.type === 'refused' ? [{ name: 'plan', refusal: plan.refusal }] : [];
      return {
        allowed: plan?.type === 'ok',
        checks: [...checks, ...refusedPlan].map(checkToWire),
        steps:
          plan?.type === 'ok' && plan.value.operator !== undefined
            ? stepsToWire(plan.value.operator, cluster.config)
            : [],
        lastRefusal: lastRefusalOfMerge(placement, source, target),
      };
    });
}

/** Findings, and the refusal if there are none because the object is not known. */
function explain(
  placement: Placement,
  which: ExplainRequest['which'],
): readonly [readonly Finding[] | undefined, Refusal] {
  switch (which?.$case) {
    case 'regionId':
      return [placement.explainRegion(id(regionId, which.value)), regionNotFound(which.value)];
    case 'storeId':
      return [placement.explainStore(id(storeId, which.value)), storeNotFound(which.value)];
    case 'scheduler':
      return [placement.explainScheduler(which.value), unknownSwitch(which.value)];
    case undefined:
      return [
        undefined,
        refuse('InvalidArgument', 'the request does not say what to explain', 'name a region, a store or a scheduler'),
      ];
  }
}

/** Of the running attempt, else of the latest one that is remembered. */
function lastRefusalOfMerge(placement: Placement, source: RegionId, target: RegionId): WireStepRefusal | undefined {
  const attempt = [...placement.controller.running(), ...placement.controller.history()].find(
    (operator) => operator.isMergeSource && operator.regionId === source && operator.related?.regionId === target,
  );
  return attempt?.lastRefusal === undefined ? undefined : stepRefusalToWire(attempt.lastRefusal);
}

function addSettingCalls(builder: LeaderServiceBuilder, context: ServiceContext): void {
  const { node } = context;
  const { placement } = node;
  const toWire = (info: SwitchInfo): Switch => {
    const enabled = placement.switches.isOn(info.name);
    return {
      name: info.name,
      enabled,
      description: info.description,
      idleReason: enabled ? (placement.coordinator.idleReason(info.name) ?? '') : '',
      offUntilUnixMs: placement.switches.offUntilWallMs(info.name) ?? 0,
      version: node.controls.switchVersion(info.name),
    };
  };
  builder
    .checked(adminMethods.listSwitches, () => ({ switches: SWITCHES.map(toWire) }))
    .checked(adminMethods.setSwitch, async (request, call) => {
      const name = placement.switchName(request.name);
      if (name.type === 'refused') {
        return { refusal: refusalToWire(name.refusal), switch: undefined };
      }
      const { actor, ...author } = authorOf(request.header, call);
      const refusal = await node.controls.setSwitch(name.value, request.enabled, actor, {
        offMs: request.offMs,
        ...author,
        expectVersion: request.expectVersion,
      });
      if (refusal !== undefined) {
        return { refusal: refusalToWire(refusal), switch: undefined };
      }
      const info = SWITCHES.find((candidate) => candidate.name === name.value);
      return { refusal: undefined, switch: info === undefined ? undefined : toWire(info) };
    });
}
