/**
 * The way durable changes go: `propose` a command, get its result once a majority of the members has it on disk and it
 * is applied here. The log behind the interface is `group/term-log.ts`. Below: the records a changed state leaves in a
 * batch, and how they are read back.
 */
import { assert } from '../../base/assert.ts';
import { keyAfter, startsWith, utf8 } from '../../base/bytes.ts';
import { FULL_RANGE, type KeyRange } from '../../base/key-range.ts';
import type { RegionId } from '../../base/ids.ts';
import { type Engine, EngineOpenError, type EngineSnapshot, type WriteBatch } from '../../env/engine.ts';
import { decodeRegion, encodeRegion } from '../../codec/raft-records.ts';
import { FIRST_FEATURE_LEVEL } from '../../meta/feature-level.ts';
import type { Region } from '../../meta/region.ts';
import { resourceKey } from '../documents/resource.ts';
import { NO_SETTINGS } from '../settings.ts';
import { NO_STREAMS } from '../stream/stream.ts';
import { TASK_GROUP_KEYS, decodeGroups, writeGroupRecord } from '../taskgroup/record.ts';
import { type PdCommand, type PdRecordKey, type PdResult, PdState } from './pd-state.ts';
import {
  GC_KEY,
  IDS_KEY,
  LEVEL_KEY,
  META_KEY,
  PAUSES_KEY,
  PINS_KEY,
  REGION_KEYS,
  RESOURCE_KEYS,
  RESOURCE_VERSION_KEY,
  STORE_KEYS,
  SWITCHES_KEY,
  TIME_KEY,
  TSO_KEY,
  decodeGc,
  decodeLimit,
  decodeMeta,
  decodePauses,
  decodePins,
  decodeResource,
  decodeStore,
  decodeSwitches,
  documentKey,
  encodeGc,
  decodeTso,
  encodeLimit,
  encodeTso,
  encodeMeta,
  encodePauses,
  encodePins,
  encodeResource,
  encodeStore,
  encodeSwitches,
  regionKey,
  storeKey,
} from './record.ts';
import { RELOAD_KEY, decodeReload, encodeReload } from './reload-record.ts';
import { AUDIT_KEYS, auditKey, decodeAudit, encodeAudit } from './audit-log.ts';
import { RULES_KEY, decodeRules, encodeRules } from './rule-record.ts';
import { SCHEDULERS_KEY, decodeSchedulers, encodeSchedulers } from './scheduler-record.ts';
import { STREAMS_KEY, decodeStreams, encodeStreams } from './stream-record.ts';
import { SETTINGS_KEY, decodeSettings, encodeSettings } from './settings-record.ts';
import { KEPT_RANGES_KEY, decodeKeptRanges, encodeKeptRanges } from './kept-range-record.ts';
import { TIMELINE_KEY, decodeJumps, encodeJumps } from './timeline-record.ts';
import { ACCESS_KEYS, accessKey, decodeAccess, encodeAccess } from './access-record.ts';
import { AFFINITIES_KEY, decodeAffinities, encodeAffinities, NO_AFFINITIES } from './affinity-record.ts';

export interface StateLog {
  /**
   * Resolves with the command's result once it is durable. Rejects when this member does not lead any more: with
   * NotLeaderError nothing was changed, with LeadershipLostError the next leader may carry it out or not.
   */
  propose(command: PdCommand): Promise<PdResult>;
  /** The state as of the last command applied. */
  readonly state: Readonly<PdState>;
}

/** Besides commands takes region descriptors, which nobody waits for. */
export interface RegionLog extends StateLog {
  /** Writes a region descriptor some time soon. Losing it is harmless: the region's leader reports it again. */
  saveRegion(region: Region): void;
  deleteRegion(id: RegionId): void;
  /** Resolves when every region change accepted so far is written or given up. */
  flush(): Promise<void>;
}

const LOAD_PAGE_MAX = 1_000;

/** Adds the record behind `key`, as it is now, to a batch. */
export function writeRecord(state: PdState, key: PdRecordKey, batch: WriteBatch): void {
  switch (key.type) {
    case 'meta': {
      const meta = state.meta;
      assert(meta !== undefined, 'changed cluster record is missing');
      batch.put(META_KEY, encodeMeta(meta));
      return;
    }
    case 'store': {
      const record = state.stores.get(key.id);
      assert(record !== undefined, 'changed store record is missing', { store: key.id });
      batch.put(storeKey(key.id), encodeStore(record));
      return;
    }
    case 'first-region':
      batch.put(regionKey(key.region.id), encodeRegion(key.region));
      return;
    case 'task-group':
      writeGroupRecord(state.taskGroups, key, batch);
      return;
    case 'ids':
      batch.put(IDS_KEY, encodeLimit(state.idLimit));
      return;
    case 'tso':
      batch.put(TSO_KEY, encodeTso(state.tsoSavedMs, state.readersMs));
      return;
    case 'affinities':
      batch.put(AFFINITIES_KEY, encodeAffinities(state.affinities));
      return;
    case 'timeline':
      batch.put(TIMELINE_KEY, encodeJumps(state.jumps));
      return;
    case 'switches':
      batch.put(SWITCHES_KEY, encodeSwitches(state.switches, state.switchVersions));
      return;
    case 'gc':
      batch.put(GC_KEY, encodeGc(state.gcSafePoint, state.serviceSafePoints, state.outcomeSafePoint));
      return;
    case 'resource': {
      const resource = state.resources.get(resourceKey(key.kind, key.name));
      if (resource === undefined) {
        batch.del(documentKey(key.kind, key.name));
      } else {
        batch.put(documentKey(key.kind, key.name), encodeResource(resource));
      }
      return;
    }
    case 'resource-version':
      batch.put(RESOURCE_VERSION_KEY, encodeLimit(state.resourceVersion));
      return;
    case 'pins':
      batch.put(PINS_KEY, encodePins(state.pins));
      return;
    case 'pauses':
      batch.put(PAUSES_KEY, encodePauses(state.pauses));
      return;
    case 'kept-ranges':
      batch.put(KEPT_RANGES_KEY, encodeKeptRanges(state.keptRanges));
      return;
    case 'reload':
      if (state.reload !== undefined) {
        batch.put(RELOAD_KEY, encodeReload(state.reload));
      }
      return;
    case 'rules':
      batch.put(RULES_KEY, encodeRules({ version: state.ruleVersion, rules: [...state.rules.values()] }));
      return;
    case 'access':
      batch.put(accessKey(key.entry), encodeAccess(key.entry));
      return;
    case 'streams':
      batch.put(STREAMS_KEY, encodeStreams(state.streams));
      return;
    case 'schedulers':
      batch.put(SCHEDULERS_KEY, encodeSchedulers(state.schedulers.values()));
      return;
    case 'time':
      batch.put(TIME_KEY, encodeLimit(state.timeReservedMs));
      return;
    case 'level':
      batch.put(LEVEL_KEY, encodeLimit(state.featureLevel));
      return;
    case 'settings':
      batch.put(SETTINGS_KEY, encodeSettings(state.settings));
      return;
    case 'audit': {
      const entry = state.audit.get(key.sequence);
      if (entry === undefined) {
        batch.del(auditKey(key.sequence));
      } else {
        batch.put(auditKey(key.sequence), encodeAudit(entry));
      }
    }
  }
}

/** Applies a command, and adds the records that it has changed to a batch. */
export function applyCommand(state: PdState, command: PdCommand, batch: WriteBatch): PdResult {
  const touched: PdRecordKey[] = [];
  const result = state.apply(command, touched);
  assert(result.type === 'done' || touched.length === 0, 'a refused command changed the state');
  for (const key of touched) {
    writeRecord(state, key, batch);
  }
  return result;
}

/**
 * Reads everything that an earlier process wrote, except for the regions. A database with other content is refused.
 * @throws EngineOpenError, RecordError
 */
export async function loadState(engine: Engine): Promise<PdState> {
  const meta = await engine.get(META_KEY);
  if (meta === undefined) {
    const page = await engine.scan({ range: FULL_RANGE, limit: 1, keysOnly: true });
    if (page.entries.length > 0 && !isGroupKey(page.entries[0]?.[0])) {
      throw new EngineOpenError(
        'the data directory holds a database that does not belong to PD',
        'give PD its own directory',
      );
    }
  }
  const [ids, tso, switches, gc, documents, pins, pauses, reload, rules, streams, schedulers, settings, time, level] =
    await engine.getMany([
      IDS_KEY,
      TSO_KEY,
      SWITCHES_KEY,
      GC_KEY,
      RESOURCE_VERSION_KEY,
      PINS_KEY,
      PAUSES_KEY,
      RELOAD_KEY,
      RULES_KEY,
      STREAMS_KEY,
      SCHEDULERS_KEY,
      SETTINGS_KEY,
      TIME_KEY,
      LEVEL_KEY,
    ]);
  const [timeline, affinities, keptRanges] = await engine.getMany([TIMELINE_KEY, AFFINITIES_KEY, KEPT_RANGES_KEY]);
  const savedSwitches = switches === undefined ? { switches: [], versions: [] } : decodeSwitches(switches);
  const savedTso = tso && decodeTso(tso);
  const gcSaved = gc === undefined ? { safePoint: 0n, services: [], outcomeSafePoint: 0n } : decodeGc(gc);
  const state = new PdState();
  state.meta = meta && decodeMeta(meta);
  state.idLimit = ids === undefined ? 0 : decodeLimit(ids, 'id limit');
  state.tsoSavedMs = savedTso?.tsoSavedMs ?? 0;
  state.readersMs = savedTso?.readersMs;
  state.jumps = timeline === undefined ? [] : decodeJumps(timeline);
  state.affinities = affinities === undefined ? NO_AFFINITIES : decodeAffinities(affinities);
  state.gcSafePoint = gcSaved.safePoint;
  state.outcomeSafePoint = gcSaved.outcomeSafePoint;
  state.resourceVersion = documents === undefined ? 0 : decodeLimit(documents, 'document version');
  state.pauses = pauses === undefined ? [] : decodePauses(pauses);
  state.keptRanges = keptRanges === undefined ? [] : decodeKeptRanges(keptRanges);
  state.reload = reload && decodeReload(reload);
  state.streams = streams === undefined ? NO_STREAMS : decodeStreams(streams);
  // This record is absent until something is set at run time.
  state.settings = settings === undefined ? NO_SETTINGS : decodeSettings(settings);
  // These two records are absent until the cluster has the level that stores them.
  state.timeReservedMs = time === undefined ? 0 : decodeLimit(time, 'cluster time');
  state.featureLevel = level === undefined ? FIRST_FEATURE_LEVEL : decodeLimit(level, 'feature level');
  state.restore({
    stores: (await readAll(engine, STORE_KEYS)).map(decodeStore),
    switches: savedSwitches.switches,
    switchVersions: savedSwitches.versions,
    serviceSafePoints: gcSaved.services,
    resources: (await readAll(engine, RESOURCE_KEYS)).map(decodeResource),
    pins: pins === undefined ? [] : decodePins(pins),
    rules: rules === undefined ? { version: 0, rules: [] } : decodeRules(rules),
    schedulers: schedulers === undefined ? [] : decodeSchedulers(schedulers),
    audit: (await readAll(engine, AUDIT_KEYS)).map(decodeAudit),
  });
  state.access.merge((await readAll(engine, ACCESS_KEYS)).map(decodeAccess));
  for (const group of decodeGroups(await readAll(engine, TASK_GROUP_KEYS))) {
    state.taskGroups.restore(group);
  }
  return state;
}

/** Returns the region descriptors as they are on disk. Some may be outdated or overlap. @throws RecordError */
export const loadRegions = (engine: Engine): Promise<readonly Region[]> =>
  readEntries(engine, REGION_KEYS, ([, value]) => decodeRegion(value));

/** Decodes every region, so that corruption is found before this member becomes the leader. @throws RecordError */
export async function checkRegions(engine: Engine): Promise<void> {
  await readEntries(engine, REGION_KEYS, ([, value]) => void decodeRegion(value));
}

/** A member that has joined holds records of the group before its first state. */
const isGroupKey = (key: Uint8Array | undefined): boolean => key !== undefined && startsWith(key, utf8('group/'));

const readAll = (engine: Engine, range: KeyRange): Promise<Uint8Array[]> =>
  readEntries(engine, range, ([, value]) => value);

/** Converts the entries of a range page by page, so that only the results stay in memory. */
export async function readEntries<T>(
  engine: Engine,
  range: KeyRange,
  convert: (entry: readonly [Uint8Array, Uint8Array]) => T,
  snapshot?: EngineSnapshot,
): Promise<T[]> {
  const all: T[] = [];
  let { start } = range;
  for (;;) {
    const page = await engine.scan({
      range: { start, end: range.end },
      limit: LOAD_PAGE_MAX,
      ...(snapshot && { snapshot }),
    });
    all.push(...page.entries.map(convert));
    const last = page.entries.at(-1);
    if (!page.more || last === undefined) {
      return all;
    }
    start = keyAfter(last[0]);
  }
}
