/** Calls of braid.admin.v1.Admin about documents of all kinds, and about pinned and paused regions. */
import { toHex } from '../../base/bytes.ts';
import { isSafeId, regionId } from '../../base/ids.ts';
import { RpcError, RpcStatus } from '../../env/net.ts';
import type { ApplyDocumentsResponse, Document, DocumentResult as WireResult } from '../../gen/braid/admin/v1/admin.ts';
import { isArchiveStream } from '../../meta/archive.ts';
import type { PauseOutcome } from '../../pd/documents/pause-manager.ts';
import type { PdNode } from '../../pd/pd-node.ts';
import type { Placement } from '../../pd/placement.ts';
import { configSpecShown } from '../../pd/documents/config-document.ts';
import {
  type AnyDocument,
  type AnyResult,
  type ConfigDocument,
  type DocumentsPlan,
  type RuleDocument,
  nameOf,
} from '../../pd/documents/document-plan.ts';
import { type Resource, isActive, isServed } from '../../pd/documents/resource.ts';
import { ruleSpecShown } from '../../pd/documents/rule-document.ts';
import {
  type SchedulerDocument,
  isUnchanged,
  parameterShown,
  schedulerSpecShown,
} from '../../pd/documents/scheduler-document.ts';
import { parametersOf } from '../../pd/schedule/parameters.ts';
import { switchInfo } from '../../pd/schedule/switches.ts';
import type { DocumentPlan } from '../../pd/documents/resources.ts';
import { effectiveSettings, formatValue, settingOf, showSettings } from '../../pd/settings.ts';
import { partitionSpecShown, specShown, statusShown } from '../../pd/documents/render.ts';
import { writtenSpec } from '../../pd/documents/written.ts';
import { noStoreYet, refused, regionNotFound } from '../../pd/schedule/verdict.ts';
import { type StreamDocument, streamSpecShown } from '../../pd/stream/stream-document.ts';
import { streamDocument } from '../../pd/stream/stream-plan.ts';
import { livePins } from '../../pd/stream/stream.ts';
import { adminMethods } from '../../rpc/services/admin.ts';
import { refusalToWire, regionToWire } from './admin-wire.ts';
import { authorOf } from './author.ts';
import type { LeaderServiceBuilder, ServiceContext } from './context.ts';
import { requirePin, streamsOfUser } from './group-rights.ts';
import { lagTimeOf } from './group-summary.ts';
import { toWirePart } from '../../codec/listed-part-wire.ts';
import { catalogueOf } from '../../pd/stream/catalogue.ts';
import { type AccessDocument, accessSpecShown } from '../../pd/documents/access-document.ts';
import type { AccessReports } from './access-reports.ts';
import { isFields } from '../../pd/documents/fields.ts';
import { protectedCertificates } from './protected-certificates.ts';

/** Characters of all documents in one request. */
const REQUEST_CHARS_MAX = 4 * 1024 * 1024;
/** Longest time a watch is held back. */
const WATCH_WAIT_MAX_MS = 30_000;
/** Regions shown with one document. */
const REGIONS_MAX = 64;

const NO_TLS = 'this has no effect, because the cluster does not use TLS';

/** A document that is not JSON becomes undefined, and is refused like any other that makes no sense. */
function fromText(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

export function addDocumentCalls(builder: LeaderServiceBuilder, context: ServiceContext, access: AccessReports): void {
  const { node, clock } = context;
  const { placement } = node;
  const toWire = (document: AnyDocument, isAlone = false): Document =>
    'entry' in document
      ? {
          ...plainToWire(document, document.entry.version, accessSpecShown(document.entry)),
          observedJson: JSON.stringify(access.observed(document.entry)),
        }
      : anyToWire(document, node, clock.monoMs(), isAlone);
  const answer = (plan: Answered): ApplyDocumentsResponse => ({
    refusal: plan.refusal === undefined ? undefined : refusalToWire(plan.refusal),
    results: plan.results.map((result) =>
      resultToWire(
        context.scheme === 'http' && result.after !== undefined && 'entry' in result.after
          ? { ...result, warnings: [...result.warnings, NO_TLS] }
          : result,
        toWire,
      ),
    ),
  });
  const change = async (run: () => Promise<Answered>): Promise<ApplyDocumentsResponse> =>
    answer(node.isBootstrapped ? await run() : { refusal: noStoreYet(), results: [] });
  builder
    .checked(adminMethods.applyDocuments, (request, call) => {
      if (request.documents.reduce((sum, text) => sum + text.length, 0) > REQUEST_CHARS_MAX) {
        throw new RpcError(RpcStatus.INVALID_ARGUMENT, `documents of more than ${REQUEST_CHARS_MAX} characters`);
      }
      const documents = request.documents.map(fromText);
      const { dryRun, header, force, certificates: shown } = request;
      const mayCutOff = documents.some(
        (one) => isFields(one) && (one['kind'] === 'User' || one['kind'] === 'Revocation'),
      );
      return change(async () => {
        const inUse = mayCutOff && !force ? await protectedCertificates(context, call) : [];
        const certificates = { shown, inUse, seenOf: (user: string) => access.seen.of(user) };
        return node.documents.apply(documents, {
          dryRun,
          author: authorOf(header, call),
          certificates,
          requireCaller: context.watchCaller(call),
        });
      });
    })
    .checked(adminMethods.deleteDocument, (request, call) => {
      const { kind, name, expectVersion, dryRun, header } = request;
      const author = authorOf(header, call);
      return change(async () => {
        const inUse = kind === 'User' ? await protectedCertificates(context, call) : [];
        const certificates = { shown: [], inUse, seenOf: (user: string) => access.seen.of(user) };
        return node.documents.delete(kind, name, {
          expectVersion,
          dryRun,
          author,
          certificates,
          requireCaller: context.watchCaller(call),
        });
      });
    })
    .checked(adminMethods.retryAssignment, (request, call) => {
      const { name, header, expectVersion } = request;
      const author = authorOf(header, call);
      const plan = (): DocumentPlan => placement.resources.planRetry(name, author, expectVersion);
      return change(() =>
        node.documents.change(plan, { dryRun: false, author, requireCaller: context.watchCaller(call) }),
      );
    })
    .checked(adminMethods.listDocuments, (request, call) => {
      const { kind, name } = request;
      const found =
        call.role === 'user'
          ? streamsOfUser(node, call, kind, name).map(streamDocument)
          : node.documents.list(kind, name);
      const { version } = placement.resources.store;
      return 'code' in found
        ? { refusal: refusalToWire(found), documents: [], version }
        : { refusal: undefined, documents: found.map((document) => toWire(document, name !== '')), version };
    })
    .checked(adminMethods.watchDocuments, async (request, call) => {
      const changes = await context.longPoll(call, (signal) =>
        node.documents.wait(request.afterVersion, Math.min(request.waitMs, WATCH_WAIT_MAX_MS), signal),
      );
      const { store } = placement.resources;
      return changes === undefined
        ? {
            reset: true,
            version: store.version,
            changes: [...store.all()].map((resource) => ({
              version: resource.meta.resourceVersion,
              deleted: false,
              document: toWire(resource),
            })),
          }
        : {
            reset: false,
            version: Math.max(request.afterVersion, ...changes.map(({ version }) => version)),
            changes: changes.map(({ version, type, resource }) => ({
              version,
              deleted: type === 'deleted',
              document: toWire(resource),
            })),
          };
    })
    .checked(adminMethods.pinStream, async ({ stream, holder, fromUnixMs }, call) => {
      requirePin(node, call, stream, holder);
      const refusal = await node.streams.pin({ stream, holder, fromMs: fromUnixMs }, context.watchCaller(call));
      return { refusal: refusal === undefined ? undefined : refusalToWire(refusal) };
    })
    .checked(adminMethods.reportArchive, ({ stream, location, newestPointUnixMs, holes, damage }) => {
      const times = [newestPointUnixMs, ...holes.flatMap((hole) => [hole.fromUnixMs, hole.untilUnixMs])];
      if (times.some((unixMs = 0) => Number.isNaN(new Date(unixMs).getTime()))) {
        throw new RpcError(RpcStatus.INVALID_ARGUMENT, 'a time in the report of an archive is out of range');
      }
      const refusal = node.archives.report(stream, {
        location,
        newestPointUnixMs,
        damage,
        holes: holes.map(({ fromUnixMs, untilUnixMs, reason }) => ({ fromUnixMs, untilUnixMs, reason })),
      });
      return { refusal: refusal === undefined ? undefined : refusalToWire(refusal) };
    })
    .checked(adminMethods.listPartitions, ({ startKey: start, endKey: end }) => {
      const entries = catalogueOf(placement.cluster.tree.values(), { start, end });
      return {
        partitions: entries.map((entry) => ({
          ...toWirePart(entry),
          holder: entry.holder,
          children: [...entry.children],
        })),
      };
    })
    .checked(adminMethods.pinRegion, async (request, call) => {
      if (!isSafeId(request.regionId) || placement.cluster.tree.get(regionId(request.regionId)) === undefined) {
        return { refusal: refusalToWire(regionNotFound(request.regionId)), changed: false };
      }
      const author = authorOf(request.header, call);
      const pinned = await node.controls.pinRegion(
        regionId(request.regionId),
        request.pinned,
        author,
        request.expectEpoch,
      );
      return pinned.type === 'refused'
        ? { refusal: refusalToWire(pinned.refusal), changed: false }
        : { refusal: undefined, changed: pinned.value };
    })
    .checked(adminMethods.pauseRegion, async (request, call) => {
      const { reason, ...author } = authorOf(request.header, call);
      const paused = isSafeId(request.regionId)
        ? await node.pauses.pause(regionId(request.regionId), {
            reason: request.reason === '' ? reason : request.reason,
            forMs: request.forMs,
            ...author,
            expectEpoch: request.expectEpoch,
          })
        : refused<PauseOutcome>(regionNotFound(request.regionId));
      return paused.type === 'refused'
        ? { refusal: refusalToWire(paused.refusal), changed: false, stoppedOperatorIds: [], goingOperatorIds: [] }
        : {
            refusal: undefined,
            changed: true,
            stoppedOperatorIds: paused.value.stopped.map(({ id }) => id),
            goingOperatorIds: paused.value.going.map(({ id }) => id),
          };
    })
    .checked(adminMethods.resumeRegion, async (request, call) => {
      const resumed = isSafeId(request.regionId)
        ? await node.pauses.resume(regionId(request.regionId), {
            ...authorOf(request.header, call),
            expectEpoch: request.expectEpoch,
          })
        : refused<boolean>(regionNotFound(request.regionId));
      return {
        refusal: resumed.type === 'refused' ? refusalToWire(resumed.refusal) : undefined,
        changed: resumed.type === 'ok' && resumed.value,
        stoppedOperatorIds: [],
        goingOperatorIds: [],
      };
    });
}

/** What of a plan is told. */
type Answered = Pick<DocumentsPlan, 'refusal' | 'results'>;

function resultToWire(result: AnyResult, toWire: (document: AnyDocument) => Document): WireResult {
  return {
    kind: result.kind,
    name: result.name,
    outcome: result.outcome,
    refusal: result.refusal === undefined ? undefined : refusalToWire(result.refusal),
    warnings: [...result.warnings],
    before: result.before === undefined ? undefined : toWire(result.before),
    after: result.after === undefined ? undefined : toWire(result.after),
  };
}

/** @param isAlone it was asked for by its name: all regions of a rule are looked at only then */
function anyToWire(
  document: Exclude<AnyDocument, AccessDocument>,
  node: PdNode,
  nowMs: number,
  isAlone: boolean,
): Document {
  switch (document.kind) {
    case 'PlacementRule':
      return ruleToWire(document, node.placement, isAlone);
    case 'Scheduler':
      return schedulerToWire(document, node.placement);
    case 'Stream':
      return streamToWire(document, node);
    case 'Config':
      return configToWire(document, node);
    default:
      return documentToWire(document, node.placement, nowMs);
  }
}

/** Kinds that have neither a status nor regions of their own. */
const plainToWire = (document: Exclude<AnyDocument, Resource>, resourceVersion: number, spec: unknown): Document => ({
  kind: document.kind,
  name: nameOf(document),
  uid: '',
  generation: 0,
  resourceVersion,
  createdUnixMs: 0,
  specJson: JSON.stringify(spec),
  statusJson: 'null',
  conditions: [],
  regions: [],
  pods: new Map(),
  remainingMs: 0,
  settled: true,
  changedBy: '',
  changeReason: '',
  observedJson: '',
  writtenJson: '',
});

function ruleToWire(document: RuleDocument, { cluster }: Placement, isAlone: boolean): Document {
  const { rule } = document;
  const wire = plainToWire(document, rule.version, ruleSpecShown(rule));
  if (!isAlone) {
    return wire;
  }
  const regions = cluster.tree.overlaps(rule.range);
  const observed = {
    regions: regions.length,
    regionsToSplit: regions.filter(({ region }) => cluster.rules.bordersIn(region.range).length > 0).length,
    regionsToChange: regions.filter((info) => !cluster.isFullyReplicated(info)).length,
  };
  return { ...wire, observedJson: JSON.stringify(observed) };
}

function schedulerToWire(document: SchedulerDocument, { cluster, switches }: Placement): Document {
  const { name, record } = document;
  const { schedulers } = cluster;
  const observed = {
    description: switchInfo(name).description,
    changed: !isUnchanged(document),
    on: switches.isOn(name),
    pausedUntilUnixMs: switches.offUntilWallMs(name) ?? null,
    added: schedulers.isPresent(name),
    stores: record.stores,
    parameters: parametersOf(name).map((spec) => ({
      name: spec.name,
      value: parameterShown(spec, schedulers.valueOf(name, spec)),
      default: parameterShown(spec, spec.defaultOf(schedulers.configured)),
      min: parameterShown(spec, spec.minOf(schedulers.configured)),
      max: parameterShown(spec, spec.maxOf(schedulers.configured)),
      description: spec.description,
    })),
  };
  return {
    ...plainToWire(document, document.version, schedulerSpecShown(document)),
    observedJson: JSON.stringify(observed),
  };
}

function streamToWire(document: StreamDocument, node: PdNode): Document {
  const { nowMs } = node.streams;
  const { stream } = document;
  const { range, retentionMs, retentionMaxMs } = stream;
  const pins = livePins(stream, nowMs).map(({ holder, fromMs }) => ({
    holder,
    fromUnixMs: fromMs,
    lagMs: Math.max(0, Math.floor(nowMs - fromMs)),
  }));
  return {
    ...plainToWire(document, stream.version, streamSpecShown(stream)),
    createdUnixMs: stream.createdWallMs,
    observedJson: JSON.stringify({
      startHex: toHex(range.start),
      endHex: toHex(range.end),
      retentionMs,
      maxRetentionMs: retentionMaxMs,
      pins,
      archive: isArchiveStream(stream.name) ? node.archives.statusOf(stream, lagTimeOf(node)) : undefined,
    }),
  };
}

function configToWire(document: ConfigDocument, { fileConfig, placement }: PdNode): Document {
  const { settings } = document;
  const { baseConfig, schedulers } = placement.cluster;
  const { problem } = effectiveSettings(baseConfig, settings.values);
  return {
    ...plainToWire(document, settings.version, configSpecShown(settings)),
    createdUnixMs: settings.changedWallMs,
    conditions: problem === undefined ? [] : [{ type: 'NotInEffect', message: problem }],
    changedBy: settings.author?.actor ?? '',
    changeReason: settings.author?.reason ?? '',
    observedJson: JSON.stringify({
      settings: showSettings(fileConfig, baseConfig, settings.values, schedulers.overrides()).map((shown) => {
        const setting = settingOf(shown.name);
        // Of switches and lists the limits say nothing.
        return setting === undefined || setting.kind === 'boolean' || setting.kind === 'labels'
          ? shown
          : { ...shown, min: formatValue(setting, setting.min), max: formatValue(setting, setting.max) };
      }),
    }),
  };
}

function documentToWire(resource: Resource, placement: Placement, nowMs: number): Document {
  const { kind, meta, status } = resource;
  const regions = resource.kind === 'Partition' ? placement.cluster.tree.scan(resource.spec.range, REGIONS_MAX) : [];
  const facts = placement.resources.facts();
  const pods = new Map<number, string>();
  for (const { region } of regions) {
    for (const { storeId } of region.peers) {
      pods.set(storeId, facts.podOfStore(storeId) ?? '');
    }
  }
  return {
    kind,
    name: meta.name,
    uid: meta.uid,
    generation: meta.generation,
    resourceVersion: meta.resourceVersion,
    createdUnixMs: meta.createdWallMs,
    specJson: JSON.stringify(specShown(resource)),
    statusJson: JSON.stringify(statusShown(resource)),
    conditions: status.conditions.map(({ type, message }) => ({ type, message })),
    regions: regions.map((info) => regionToWire(info, placement, nowMs)),
    pods,
    remainingMs: resource.kind === 'Assignment' ? resource.status.remainingMs : 0,
    settled: resource.kind === 'Assignment' ? !isActive(resource) : isServed(resource),
    changedBy: meta.author?.actor ?? '',
    changeReason: meta.author?.reason ?? '',
    observedJson: '',
    writtenJson: writtenToJson(resource, placement),
  };
}

function writtenToJson(resource: Resource, { resources: { store } }: Placement): string {
  const lock = resource.kind === 'Partition' ? store.lockOf(resource.meta.name) : undefined;
  if (resource.kind !== 'Partition' || lock === undefined) {
    return '';
  }
  const written = writtenSpec(resource, lock);
  return JSON.stringify(written === undefined ? null : partitionSpecShown(written));
}
