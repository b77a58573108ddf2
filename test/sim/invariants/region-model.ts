/**
 * The reference state machine: steps at the first commit of every entry and so knows, for each region and index, the
 * descriptor and the data that every replica must have there, and for each key all values it ever had, in order.
 *
 * An entry is committed before anybody may act on it, so what a replica shows is never ahead of the model.
 */
import { addToCounter } from '../../../src/meta/counter.ts';
import { fromUtf8 } from '../../../src/base/bytes.ts';
import { type KeyRange, rangeContains, rangeCovers } from '../../../src/base/key-range.ts';
import type { AdminType, RaftCommand, Stamp, WriteCommand, LoggedOp } from '../../../src/codec/command.ts';
import { decodeDataValue, encodeDataValue } from '../../../src/codec/data-value.ts';
import { decodeRaftCommand } from '../../../src/codec/raft-records.ts';
import { INIT_LOG_INDEX } from '../../../src/codec/store-record.ts';
import { dataKey } from '../../../src/engine/index.ts';
import { formatRegion, regionsEqual, type Region } from '../../../src/meta/region.ts';
import { asRevision, revisionBits } from '../../../src/meta/revision.ts';
import { decodeConfChangeV2 } from '../../../src/raft/conf-change.ts';
import { EntryType, type Entry } from '../../../src/raft/types.ts';
import { describeRegion, halvesOf, hasQuorum, RowDigest, type Tally, textOf, violated } from './observed.ts';
import { type Admin, changedPeers, joined, passesEpoch, splitParts } from './region-rules.ts';
import { UpkeepRules } from './upkeep.ts';
import { type Edit, Edits } from './edits.ts';
import { keysOfOp } from '../../../src/region/write/operations.ts';
import { type CommandContext, execute } from './txn/commands.ts';
import type { ExpectedRecords } from './txn/disks.ts';
import { type ChangeTime, TxnModel } from './txn/model.ts';
import { combined, type ModelRecording, recordingOf } from './txn/recording.ts';
import type { ModelVersioning } from './txn/versioning.ts';

/** One value of a key: a write took effect. */
export interface Version {
  /** Counts effective operations of the whole cluster. */
  readonly seq: number;
  /** Place among the versions of its key. */
  readonly at: number;
  readonly key: string;
  readonly region: number;
  readonly index: number;
  /** Commit timestamp; 0 in entries of format 1. */
  readonly ts: bigint;
  /** Undefined: the key was removed. */
  readonly value: string | undefined;
  readonly stored: Uint8Array | undefined;
}

export interface RangeRemoval {
  readonly seq: number;
  readonly region: number;
  readonly index: number;
  readonly start: string;
  readonly end: string;
}

interface Expected extends ExpectedRecords {
  readonly descriptor: string;
  readonly digest: string;
  readonly maxRevision: bigint;
}

export interface ModelRegion {
  readonly id: number;
  descriptor: Region;
  index: number;
  /** The merge it is in as a source. */
  merging: { readonly commit: number; readonly minIndex: number; readonly target: Region } | undefined;
  /** Index of the newest split that took effect; 0 if there was none. */
  splitAt: number;
  /** Its configurations and the indexes from which on they hold, oldest first. */
  readonly halves: {
    readonly from: number;
    readonly voters: readonly number[];
    readonly outgoing: readonly number[];
  }[];
  /** Where it went. */
  mergedInto: { readonly target: number; readonly commit: number } | undefined;
  /** Its newest commit timestamp; 0 before its first stamped entry. */
  maxRevision: bigint;
  versioning: ModelVersioning | undefined;
  recording: ModelRecording | undefined;
  readonly digest: RowDigest;
  readonly expected: Map<number, Expected>;
  readonly attempts: Map<number, 'prepared' | 'committed' | 'rolled-back'>;
}

/** What follows a committed entry, for those who watch. */
export interface ModelWatcher {
  onVersion(version: Version): void;
}

const MODELED_REMOVALS_MAX = 2_000;

export class RegionModel {
  readonly regions: Map<number, ModelRegion> = new Map();
  readonly versions: Map<string, Version[]> = new Map();
  readonly removals: RangeRemoval[] = [];
  readonly #descriptors: Map<string, string> = new Map();
  /** The newest revision each key ever had, its removals included. */
  readonly #revisions: Map<string, bigint> = new Map();
  /** `region/commit` → peers that asked for a rollback of this merge. */
  readonly #rollbackVotes: Map<string, Set<number>> = new Map();
  readonly #tally: Tally;
  readonly upkeep: UpkeepRules;
  readonly edits: Edits = new Edits();
  readonly txn: TxnModel;
  /** The time of the request that is being executed, if its region is versioned. */
  #time: ChangeTime | undefined;
  /** The newest commit that wrote something: it may write a key more than once. */
  #written = '';
  watcher: ModelWatcher | undefined;
  /** Effective operations so far. */
  seq = 0;

  constructor(tally: Tally) {
    this.#tally = tally;
    this.upkeep = new UpkeepRules(tally);
    this.txn = new TxnModel(tally);
  }

  /** The first region of a cluster, before its first entry. @param index what its log begins behind */
  seed(region: Region, index: number): ModelRegion {
    if (this.regions.size > 0) {
      violated('G2', `region ${formatRegion(region)} was born from nothing`);
    }
    return this.#create(region, index, 0n);
  }

  /** Index of the PrepareMerge by which the region is frozen or gone; undefined after its rollback. */
  mergesAt(id: number): number | undefined {
    const region = this.regions.get(id);
    return region?.merging?.commit ?? region?.mergedInto?.commit;
  }

  /** Returns the range of the region that has the key now. */
  rangeOf(key: Uint8Array): KeyRange {
    const hasKey = ({ descriptor, mergedInto }: ModelRegion): boolean =>
      mergedInto === undefined && rangeContains(descriptor.range, key);
    return ([...this.regions.values()].find(hasKey) as ModelRegion).descriptor.range;
  }

  /** The voters, in both halves, that the log up to `index` names. */
  halvesAt(id: number, index: number): ModelRegion['halves'][number] | undefined {
    return this.regions.get(id)?.halves.findLast(({ from }) => from <= index);
  }

  #create(descriptor: Region, index: number, maxRevision: bigint): ModelRegion {
    const region: ModelRegion = {
      id: descriptor.id,
      descriptor,
      index,
      merging: undefined,
      splitAt: 0,
      halves: [{ from: index, ...halvesOf(descriptor) }],
      mergedInto: undefined,
      maxRevision,
      versioning: undefined,
      recording: undefined,
      digest: new RowDigest(),
      expected: new Map(),
      attempts: new Map(),
    };
    this.regions.set(region.id, region);
    this.#record(region);
    return region;
  }

  #record(region: ModelRegion): void {
    const descriptor = describeRegion(region.descriptor);
    const { index, digest, maxRevision, versioning } = region;
    region.expected.set(index, {
      descriptor,
      digest: digest.text,
      maxRevision,
      versioning,
      step: this.txn.ledger.step,
    });
    const { id, epoch } = region.descriptor;
    const key = `${id}@${epoch.version}:${epoch.confVer}`;
    const known = this.#descriptors.get(key);
    if (known === undefined) {
      this.#descriptors.set(key, descriptor);
    } else if (known !== descriptor) {
      violated('G1', `one epoch, two descriptors: ${known} and ${descriptor}`);
    }
  }

  /** G1, G2: a descriptor on any store is one that the log of the region produced. */
  checkDescriptor(region: Region, where: string): void {
    const { id, epoch } = region;
    const known = this.#descriptors.get(`${id}@${epoch.version}:${epoch.confVer}`);
    const text = describeRegion(region);
    if (known !== text) {
      violated(
        'G1',
        `${where} holds ${text}; ${known === undefined ? 'no log produced that epoch' : `it is ${known}`}`,
      );
    }
  }

  expected(region: number, index: number): Expected | undefined {
    return this.regions.get(region)?.expected.get(index);
  }

  onRollbackVote(region: number, commit: number, peer: number): void {
    const key = `${region}/${commit}`;
    const votes = this.#rollbackVotes.get(key) ?? new Set<number>();
    votes.add(peer);
    this.#rollbackVotes.set(key, votes);
  }

  // ------------------------------------------------------------------------------------------ stepping

  commit(id: number, entry: Entry): void {
    const region = this.regions.get(id) ?? violated('G2', `region ${id} commits entries and was never created`);
    if (entry.index !== region.index + 1) {
      violated('R2', `the model of region ${id} stands at ${region.index}, entry ${entry.index} is committed`);
    }
    region.index = entry.index;
    const command = commandOf(entry);
    if (command !== undefined) {
      this.#run(region, command);
    }
    this.#record(region);
  }

  #run(region: ModelRegion, command: RaftCommand): void {
    const type = command.type === 'write' ? 'write' : command.command.type;
    if (!passesEpoch(type, command.epoch, region.descriptor.epoch)) {
      this.#tally.add('refused at apply');
      return;
    }
    if (command.type === 'write') {
      this.#write(region, command);
      return;
    }
    const admin = command.command;
    this.upkeep.onCommand(region.descriptor, region.index, type as AdminType);
    switch (admin.type) {
      case 'compact-log':
      case 'compute-hash':
      case 'verify-hash':
        return;
      case 'drop-history':
        this.#tally.add('truncations of history');
        if (admin.ends && (region.recording?.untilMs ?? 0) <= (command.stamp?.nowMs ?? 0)) {
          region.recording = undefined;
        }
        return;
      case 'set-capture':
        this.#mustBeFree(region, 'SetCapture');
        region.recording = combined(region.recording, recordingOf(admin.wish));
        region.maxRevision = nextTs(region.maxRevision, command.stamp);
        return;
      case 'set-versioning': {
        this.#mustBeFree(region, 'SetVersioning');
        this.txn.switchVersioning(region, admin.change);
        const { epoch } = region.descriptor;
        region.descriptor = { ...region.descriptor, epoch: { ...epoch, version: epoch.version + 1 } };
        return;
      }
      case 'set-safe-points':
        this.#mustBeFree(region, 'SetSafePoints');
        this.txn.advance(region, admin.safePoints);
        return;
      case 'rollback-merge':
        this.txn.noteLocks(region, 'rollbacks of merges with locks');
        this.#rollback(region, admin.commit);
        region.maxRevision = nextTs(region.maxRevision, command.stamp);
        return;
      case 'batch-split':
        this.#split(region, admin, nextTs(region.maxRevision, command.stamp));
        return;
      case 'prepare-merge':
        this.#prepare(region, admin);
        region.maxRevision = nextTs(region.maxRevision, command.stamp);
        return;
      case 'commit-merge':
        this.#join(region, admin, command.stamp);
        return;
      case 'set-maintenance': {
        this.#mustBeFree(region, 'SetMaintenance');
        const { descriptor } = region;
        const epoch = { ...descriptor.epoch, version: descriptor.epoch.version + 1 };
        region.descriptor = { ...descriptor, epoch, maintenance: admin.maintenance };
        // A lock may still become a value, so it counts as a key.
        const locks = this.txn.ledger.within(descriptor.range).filter(({ state }) => state.lock).length;
        this.upkeep.onChange(descriptor, region.descriptor, region.index, region.digest.rows + locks);
        const imported = this.edits.onChange(region.descriptor);
        if (imported !== undefined) {
          this.#import(region, imported);
        }
        return;
      }
      case 'change-peer':
        this.#changePeers(region, admin);
    }
  }

  /** I13: once PrepareMerge is committed only a rollback has an effect; nothing has one once the merge is done. */
  #mustBeFree(region: ModelRegion, what: string): void {
    if (region.merging !== undefined || region.mergedInto !== undefined) {
      violated(
        'I13',
        `${what} at index ${region.index} of region ${region.id} takes effect, which is ${region.merging === undefined ? 'merged away' : 'merging'} since ${region.merging?.commit ?? region.mergedInto?.commit}`,
      );
    }
  }

  #write(region: ModelRegion, { ops, stamp }: WriteCommand): void {
    const { range } = region.descriptor;
    const isInside = ops.every((op) =>
      op.type === 'delete-range'
        ? rangeCovers(range, op.range)
        : keysOfOp(op).every((key) => rangeContains(range, key)),
    );
    if (!isInside) {
      return;
    }
    const isWatched = (region.recording?.watchedUntilMs ?? 0) > (stamp?.nowMs ?? 0);
    if (isWatched && stamp?.commits !== undefined && !stamp.commitTimestamps && region.versioning === undefined) {
      // The whole entry is refused, because the watch would receive a transaction without a commit timestamp.
      this.#tally.add('one-region commits that a watch overtook');
      return;
    }
    this.#mustBeFree(region, 'a write');
    this.upkeep.onWrite(region.descriptor, region.index, ops);
    this.txn.checkEntry(region, stamp?.timestamps);
    this.txn.ledger.dropsOldValues = stamp?.dropsOldValues === true;
    this.txn.ledger.defersOutcomes = stamp?.defersOutcomes === true;
    this.txn.ledger.unreadThroughTs = stamp?.unreadThroughTs ?? 0n;
    const [first] = ops;
    if (region.versioning !== undefined && first?.type === 'delete-range' && this.txn.isBlocked(ops)) {
      // A range deletion is alone in its entry, and takes no revision if it meets a lock.
      return;
    }
    // Where the requests of an entry of format 1 begin it does not say: each operation is a commit.
    let at = 0;
    for (const [n, count] of (stamp?.requests ?? ops.map(() => 1)).entries()) {
      region.maxRevision = at === 0 ? nextTs(region.maxRevision, stamp) : nextTs(region.maxRevision, undefined);
      const position = stamp?.commits?.indexOf(n) ?? -1;
      this.txn.beginRequest(position >= 0, stamp?.commitTimestamps?.[position]);
      this.#request(region, ops.slice(at, at + count), stamp?.timestamps?.[n] ?? 0n, stamp?.nowMs ?? 0);
      this.#time = undefined;
      at += count;
    }
  }

  #request(region: ModelRegion, ops: readonly LoggedOp[], fetchedTs: bigint, nowMs: number): void {
    const { versioning } = region;
    const [first] = ops;
    if (first?.type === 'txn') {
      const write: CommandContext['write'] = (key, value, expireAtMs, ts, by) => {
        this.#time = { ts, by };
        this.#set(region, key, value, expireAtMs);
      };
      const context = { ledger: this.txn.ledger, tally: this.#tally, fetchedTs, nowMs, timeMs: first.timeMs, write };
      execute(
        {
          ...context,
          versioning: versioning ?? violated('TX11', `the plain region ${region.id} executes a ${first.command.type}`),
        },
        first.command,
      );
      return;
    }
    if (versioning !== undefined) {
      if (this.txn.isBlocked(ops)) {
        return;
      }
      this.#time = { ts: this.txn.plainTs(ops, fetchedTs), by: 0n };
    }
    for (const op of ops) {
      if ('nowMs' in op) {
        const expireAtMs = this.#valueOf(op.key)?.expireAtMs ?? 0;
        if (expireAtMs !== 0 && expireAtMs <= op.nowMs) {
          this.#writeOne(region, { type: 'expire', key: op.key, expireAtMs });
        }
      }
    }
    if (ops.every((op) => op.type !== 'check' || this.#holds(op))) {
      this.txn.noteEffect(region, ops);
      for (const op of ops) {
        this.#writeOne(region, op);
      }
    }
  }

  #valueOf(key: Uint8Array): ReturnType<typeof decodeDataValue> {
    const stored = this.#current(textOf(key))?.stored;
    return stored && decodeDataValue(stored);
  }

  #holds({ key, expects }: Extract<LoggedOp, { type: 'check' }>): boolean {
    const current = this.#current(textOf(key));
    const stored = current?.stored === undefined ? undefined : decodeDataValue(current.stored);
    switch (expects.type) {
      case 'absent':
        return stored === undefined;
      case 'present':
        return stored !== undefined;
      case 'counter':
        return typeof addToCounter(stored?.value, expects.by) === 'number';
      case 'value':
        return current?.value === fromUtf8(expects.value);
      case 'revision':
        return stored?.revision === expects.revision;
    }
  }

  #writeOne(region: ModelRegion, op: LoggedOp): void {
    switch (op.type) {
      case 'put':
        this.#set(region, op.key, op.value, op.expireAtMs);
        return;
      case 'delete':
        this.#set(region, op.key, undefined, 0);
        return;
      case 'delete-range': {
        const start = textOf(op.range.start);
        const end = textOf(op.range.end);
        this.removals.push({ seq: ++this.seq, region: region.id, index: region.index, start, end });
        if (this.removals.length > MODELED_REMOVALS_MAX) {
          this.removals.shift();
        }
        for (const [key, versions] of this.versions) {
          if (key >= start && (end === '' || key < end) && versions[versions.length - 1]?.value !== undefined) {
            this.#set(region, Buffer.from(key, 'latin1'), undefined, 0);
          }
        }
        return;
      }
      case 'compare-and-swap': {
        const current = this.#current(textOf(op.key));
        const expected = op.expected === undefined ? undefined : fromUtf8(op.expected);
        if (current?.value === expected) {
          this.#set(region, op.key, op.deletes ? undefined : op.value, op.expireAtMs);
        }
        return;
      }
      case 'expire': {
        const stored = this.#current(textOf(op.key))?.stored;
        if (op.expireAtMs !== 0 && stored !== undefined && decodeDataValue(stored)?.expireAtMs === op.expireAtMs) {
          this.#set(region, op.key, undefined, 0);
        }
        return;
      }
      case 'increment': {
        // The workloads increment only valid counters.
        const { value = Buffer.from('0'), expireAtMs = 0 } = this.#valueOf(op.key) ?? {};
        const sum = Buffer.from(String(Number(fromUtf8(value)) + op.by));
        this.#set(region, op.key, sum, expireAtMs === 0 ? op.expireAtMs : expireAtMs);
        return;
      }
      case 'touch': {
        const found = this.#valueOf(op.key);
        if (found !== undefined) {
          this.#set(region, op.key, found.value, op.expireAtMs);
        }
        return;
      }
      case 'check':
      case 'txn':
        return;
    }
  }

  #current(key: string): Version | undefined {
    const versions = this.versions.get(key);
    return versions?.[versions.length - 1];
  }

  #set(region: ModelRegion, userKey: Uint8Array, value: Uint8Array | undefined, expireAtMs: number): void {
    this.#checkRevision(region, textOf(userKey));
    this.#store(
      region,
      userKey,
      value,
      value === undefined ? undefined : encodeDataValue(value, expireAtMs, asRevision(region.maxRevision)),
    );
  }

  /** People have called an edit right. */
  #import(region: ModelRegion, { key, stored }: Edit): void {
    this.#tally.add('imports');
    this.#store(region, key, stored === undefined ? undefined : decodeDataValue(stored)?.value, stored);
  }

  #store(
    region: ModelRegion,
    userKey: Uint8Array,
    value: Uint8Array | undefined,
    stored: Uint8Array | undefined,
  ): void {
    const key = textOf(userKey);
    const versions = this.versions.get(key) ?? [];
    this.versions.set(key, versions);
    const old = versions[versions.length - 1]?.stored;
    const row = dataKey(userKey);
    this.txn.onChange(region, key, stored, this.#time);
    if (old !== undefined) {
      region.digest.remove(row, old);
    }
    if (stored !== undefined) {
      region.digest.add(row, stored);
    }
    const version: Version = {
      seq: ++this.seq,
      at: versions.length,
      key,
      region: region.id,
      index: region.index,
      ts: region.maxRevision,
      value: value === undefined ? undefined : fromUtf8(value),
      stored,
    };
    versions.push(version);
    this.watcher?.onVersion(version);
  }

  /** T1: whatever happens to its region, a key is never written at the time of an earlier write or before. */
  #checkRevision({ id, index, maxRevision }: ModelRegion, key: string): void {
    const before = this.#revisions.get(key) ?? 0n;
    if (
      maxRevision < before ||
      (maxRevision === before && maxRevision !== 0n && this.#written !== `${id}/${index}/${maxRevision}`)
    ) {
      violated('T1', `entry ${index} of region ${id} writes ${key} at ${maxRevision}; it was written at ${before}`);
    }
    this.#revisions.set(key, maxRevision);
    this.#written = `${id}/${index}/${maxRevision}`;
    this.#tally.add(maxRevision === 0n ? 'writes without revision' : 'revisions');
  }

  // ------------------------------------------------------------------------------------------ regions

  #split(region: ModelRegion, { children }: Admin<'batch-split'>, commitTs: bigint): void {
    const parts = splitParts(region.descriptor, children);
    if (parts === undefined) {
      return;
    }
    this.#mustBeFree(region, 'a split');
    this.#tally.add('splits');
    this.txn.noteLocks(region, 'splits with locks');
    this.#tally.add('children', parts.length - 1);
    region.splitAt = region.index;
    region.maxRevision = commitTs;
    for (const part of parts) {
      if (part.id === region.id) {
        region.descriptor = part;
        continue;
      }
      if (this.regions.has(part.id)) {
        violated('G6', `a split of region ${region.id} uses the id of region ${part.id} again`);
      }
      const child = this.#create(part, INIT_LOG_INDEX, commitTs);
      child.versioning = region.versioning;
      child.recording = region.recording;
      this.upkeep.onBorn(part);
      for (const [key, versions] of this.versions) {
        const stored = versions[versions.length - 1]?.stored;
        const userKey = Buffer.from(key, 'latin1');
        if (stored !== undefined && rangeContains(part.range, userKey)) {
          region.digest.remove(dataKey(userKey), stored);
          child.digest.add(dataKey(userKey), stored);
        }
      }
      child.expected.clear();
      this.#record(child);
    }
    this.checkTiling();
  }

  #prepare(region: ModelRegion, { minIndex, target }: Admin<'prepare-merge'>): void {
    this.#mustBeFree(region, 'PrepareMerge');
    const { epoch } = region.descriptor;
    region.descriptor = { ...region.descriptor, epoch: { confVer: epoch.confVer + 1, version: epoch.version + 1 } };
    region.merging = { commit: region.index, minIndex, target };
    region.attempts.set(region.index, 'prepared');
    this.#tally.add('merges prepared');
  }

  /** G7, I14: of one attempt either the commit or the rollback takes effect. */
  #rollback(region: ModelRegion, commit: number): void {
    const outcome = region.attempts.get(commit);
    if (region.merging?.commit !== commit || outcome !== 'prepared') {
      violated('G7', `region ${region.id} rolls back the merge at ${commit}, which is ${outcome ?? 'unknown'}`);
    }
    // I23: only a quorum of voters that have seen that the merge cannot succeed may decide so. The leader's own vote is
    // not sent, so that one vote more may exist than was seen.
    const votes = this.#rollbackVotes.get(`${region.id}/${commit}`) ?? new Set<number>();
    const { voters, outgoing } = halvesOf(region.descriptor);
    const couldBe = voters.some((leader) => hasQuorum(voters, outgoing, (id) => id === leader || votes.has(id)));
    if (!couldBe) {
      violated(
        'I23',
        `region ${region.id} rolls back the merge at ${commit} after ${votes.size} votes of ${voters.length}`,
      );
    }
    region.attempts.set(commit, 'rolled-back');
    region.merging = undefined;
    const { epoch } = region.descriptor;
    region.descriptor = { ...region.descriptor, epoch: { ...epoch, version: epoch.version + 1 } };
    this.#tally.add('merges rolled back');
  }

  #join(target: ModelRegion, command: Admin<'commit-merge'>, stamp: RaftCommand['stamp']): void {
    const descriptor = joined(target.descriptor, command.source);
    if (descriptor === undefined) {
      return;
    }
    this.#mustBeFree(target, 'CommitMerge');
    const source = this.regions.get(command.source.id);
    const outcome = source?.attempts.get(command.commit);
    if (source === undefined || source.merging?.commit !== command.commit || outcome !== 'prepared') {
      return violated(
        'G7',
        `region ${target.id} takes in region ${command.source.id} by the merge at ${command.commit}, which is ${outcome ?? 'unknown'}`,
      );
    }
    if (!regionsEqual(source.descriptor, command.source) || source.merging.target.id !== target.id) {
      violated(
        'I15',
        `region ${target.id} takes in ${formatRegion(command.source)}; the source is ${formatRegion(source.descriptor)} and merges into region ${source.merging.target.id}`,
      );
    }
    if (source.maxRevision !== revisionBits(command.sourceMaxRevision)) {
      violated(
        'T1',
        `region ${target.id} takes in region ${source.id} as of ${command.sourceMaxRevision}, which has committed up to ${source.maxRevision}`,
      );
    }
    this.upkeep.onJoin(target.descriptor, source.descriptor, source.digest.rows);
    target.maxRevision = nextTs(
      source.maxRevision > target.maxRevision ? source.maxRevision : target.maxRevision,
      stamp,
    );
    source.attempts.set(command.commit, 'committed');
    source.merging = undefined;
    source.mergedInto = { target: target.id, commit: command.commit };
    this.txn.join(target, source);
    target.recording = combined(target.recording, source.recording);
    target.descriptor = descriptor;
    target.digest.a = (target.digest.a + source.digest.a) | 0;
    target.digest.b = (target.digest.b + source.digest.b) | 0;
    target.digest.rows += source.digest.rows;
    this.#tally.add('merges committed');
    this.checkTiling();
  }

  #changePeers(region: ModelRegion, { changes }: Admin<'change-peer'>): void {
    const descriptor = changedPeers(region.descriptor, changes);
    if (descriptor === undefined) {
      return;
    }
    this.#mustBeFree(region, 'a membership change');
    this.#checkIntersection(region.descriptor, descriptor);
    region.descriptor = descriptor;
    region.halves.push({ from: region.index, ...halvesOf(descriptor) });
    this.#tally.add('membership changes');
  }

  /** G8: no two quorums of neighbouring configurations are disjoint. */
  #checkIntersection(before: Region, after: Region): void {
    const old = halvesOf(before);
    const now = halvesOf(after);
    const isSafe = [old.voters, old.outgoing]
      .filter((half) => half.length > 0)
      .some((a) =>
        [now.voters, now.outgoing]
          .filter((half) => half.length > 0)
          .some((b) => {
            const common = a.filter((id) => b.includes(id)).length;
            return Math.floor(a.length / 2) + 1 + Math.floor(b.length / 2) + 1 > a.length + b.length - common;
          }),
      );
    if (!isSafe) {
      violated('G8', `quorums of ${formatRegion(before)} and ${formatRegion(after)} need not meet`);
    }
  }

  /** I18, G2: the live regions tile the key space; a source counts until CommitMerge takes effect. */
  checkTiling(): void {
    const live = [...this.regions.values()]
      .filter((region) => region.mergedInto === undefined)
      .map(({ descriptor }) => ({
        start: textOf(descriptor.range.start),
        end: textOf(descriptor.range.end),
        text: formatRegion(descriptor),
      }))
      .sort((x, y) => (x.start < y.start ? -1 : 1));
    let end: string | undefined = '';
    for (const region of live) {
      if (end === undefined || region.start !== end) {
        violated('I18', `regions do not tile the key space: ${live.map((r) => r.text).join(' ')}`);
      }
      end = region.end === '' ? undefined : region.end;
    }
    if (end !== undefined) {
      violated('I18', `regions do not reach the end of the key space: ${live.map((r) => r.text).join(' ')}`);
    }
  }
}

/** By the definition of commit timestamps alone: 18 bits of a counter under the milliseconds that the entry brings. */
function nextTs(maxRevision: bigint, stamp: Stamp | undefined): bigint {
  if (stamp === undefined) {
    return maxRevision === 0n ? 0n : maxRevision + 1n;
  }
  const time = BigInt(stamp.nowMs) * 262_144n;
  return time > maxRevision ? time : maxRevision + 1n;
}

/** Undefined for a leader's empty entry. */
function commandOf(entry: Entry): RaftCommand | undefined {
  if (entry.type === EntryType.ConfChangeV2) {
    const { context } = decodeConfChangeV2(entry.data);
    return context.length === 0 ? undefined : decodeRaftCommand(context);
  }
  return entry.data.length === 0 ? undefined : decodeRaftCommand(entry.data);
}
