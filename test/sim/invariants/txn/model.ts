/** The part of the reference state machine that concerns versioned regions. `region-model.ts` calls it for each committed entry. */
import { type KeyRange, rangesOverlap } from '../../../../src/base/key-range.ts';
import type { VersioningChange, WriteOp } from '../../../../src/codec/command.ts';
import type { Region } from '../../../../src/meta/region.ts';
import type { SafePoints } from '../../../../src/meta/versioning.ts';
import { type Tally, textOf, violated } from '../observed.ts';
import { Ledger } from './ledger.ts';
import type { ModelRecording } from './recording.ts';
import { advanced, later, merged, type ModelVersioning, sinceOf, switched } from './versioning.ts';

export interface VersionedRegion {
  readonly descriptor: Region;
  readonly index: number;
  readonly maxRevision: bigint;
  readonly recording: ModelRecording | undefined;
  versioning: ModelVersioning | undefined;
}

/** When and by which transaction a key changes. */
export interface ChangeTime {
  readonly ts: bigint;
  readonly by: bigint;
}

export class TxnModel {
  readonly ledger: Ledger;
  /** The ranges that transactional requests have addressed, by their text. */
  readonly #asked: Map<string, KeyRange> = new Map();
  readonly #tally: Tally;
  /** The regions that have had no one-region commit since a merge. */
  readonly #justMerged: Set<VersionedRegion> = new Set();
  #isOneRegion = false;
  #commitTs: bigint | undefined;

  constructor(tally: Tally) {
    this.#tally = tally;
    this.ledger = new Ledger(tally);
  }

  onRequest(range: KeyRange): void {
    this.#asked.set(`${textOf(range.start)}\n${textOf(range.end)}`, range);
  }

  wasAsked(range: KeyRange): boolean {
    return [...this.#asked.values()].some((asked) => rangesOverlap(asked, range));
  }

  /** TX11, and its converse: exactly the entries of versioned regions carry timestamps. */
  checkEntry({ descriptor, index, versioning }: VersionedRegion, timestamps: readonly bigint[] | undefined): void {
    if (versioning === undefined && timestamps !== undefined) {
      violated('TX11', `entry ${index} of region ${descriptor.id}, which is not versioned, has timestamps`);
    }
    if (versioning !== undefined && timestamps === undefined) {
      violated('TX4', `entry ${index} of the versioned region ${descriptor.id} takes effect without timestamps`);
    }
  }

  /**
   * @param isOneRegion whether the request is the commit of a transaction without a start timestamp
   * @param commitTs its timestamp in a plain region that is recorded
   */
  beginRequest(isOneRegion: boolean, commitTs?: bigint): void {
    this.#commitTs = commitTs;
    this.ledger.request++;
    this.#isOneRegion = isOneRegion;
  }

  /** Call this before a plain request whose checks hold takes effect. It counts the situations that one-region commits meet. */
  noteEffect(region: VersionedRegion, ops: readonly WriteOp[]): void {
    const { versioning, recording } = region;
    if (!this.#isOneRegion) {
      return;
    }
    const keysOf = (isCheck: boolean): string[] =>
      ops.flatMap((op) => ('key' in op && (op.type === 'check') === isCheck ? [textOf(op.key)] : []));
    const [read, written] = [keysOf(true), keysOf(false)];
    const isPlain = versioning === undefined;
    const situations = {
      'in the log': true,
      'without reads': read.length === 0,
      'with a key that was only read': read.some((key) => !written.includes(key)),
      'with a TTL': ops.some((op) => op.type === 'put' && op.expireAtMs !== 0),
      'in a region that is plain again': isPlain && written.some((key) => this.ledger.of(key).oldValues.size > 0),
      'in a plain region that nothing records': isPlain && recording === undefined,
      'in a versioned region': !isPlain,
      'in a region that has just merged': this.#justMerged.delete(region),
      'with a timestamp in a plain region': this.#commitTs !== undefined,
    };
    for (const key of this.#commitTs === undefined ? [] : [...read, ...written]) {
      // The commit itself may just have removed an expired value of the key.
      const earlierTs = this.ledger
        .of(key)
        .changes.findLast(
          ({ request, requestTs }) => requestTs !== undefined && request < this.ledger.request,
        )?.requestTs;
      if (earlierTs !== undefined && earlierTs >= this.#commitTs!) {
        violated('TX15', `a commit at ${this.#commitTs} follows a change of ${key} at ${earlierTs}`);
      }
    }
    for (const [situation, isMet] of Object.entries(situations)) {
      this.#tally.add(`one-region commits ${situation}`, Number(isMet));
    }
  }

  /** Returns whether a lock keeps a plain request from having any effect. */
  isBlocked(ops: readonly WriteOp[]): boolean {
    const isBlocked = ops.some((op) => {
      const keys = op.type === 'delete-range' ? this.ledger.within(op.range) : [];
      return [...keys, ...('key' in op ? [this.ledger.of(textOf(op.key))] : [])].some(({ state }) => state.lock);
    });
    this.#tally.add(isBlocked ? 'plain writes that met a lock' : 'plain writes with a timestamp');
    return isBlocked;
  }

  plainTs(ops: readonly WriteOp[], fetchedTs: bigint): bigint {
    const touched = ops.map((op) => ('key' in op ? this.ledger.of(textOf(op.key)).state.touchedTs : 0n));
    return touched.reduce((ts, touchedTs) => later(ts, touchedTs + 1n), fetchedTs);
  }

  /** Call this for every change of the data. `time` is undefined in a region that is not versioned. */
  onChange(
    { versioning, maxRevision: revision }: VersionedRegion,
    key: string,
    stored: Uint8Array | undefined,
    time: ChangeTime | undefined,
  ): void {
    const history = this.ledger.of(key);
    const change = {
      stored,
      request: this.ledger.request,
      revision,
      requestTs: time?.ts ?? this.#commitTs,
      isOneRegion: this.#isOneRegion,
    };
    if (time === undefined || sinceOf(versioning, key) === 0n) {
      history.changes.push({ ts: undefined, by: 0n, ...change });
    } else if (time.by !== 0n || stored !== undefined || history.stored !== undefined) {
      this.ledger.beforeChange(history, time.ts, time.by);
      history.changes.push({ ...time, ...change });
    }
  }

  switchVersioning(region: VersionedRegion, change: VersioningChange): void {
    const { range, id } = region.descriptor;
    const before = region.versioning;
    if (before === undefined && !this.wasAsked(range)) {
      violated('TX11', `region ${id} becomes versioned without a transactional request`);
    }
    region.versioning = switched(before, change);
    this.#tally.add(`versioning: ${change.type}`);
    for (const history of this.ledger.within(range)) {
      const { key, state, changes } = history;
      history.safePoint = later(history.safePoint, before?.safePoint ?? 0n);
      if (change.type === 'wind-down') {
        history.woundDownAfter = this.ledger.request;
      }
      if (change.type !== 'start') {
        if (change.type === 'stop' ? state.touchedTs !== 0n : state.lock !== undefined) {
          violated('TX10', `region ${id} is to ${change.type} while ${key} has a ${state.lock ? 'lock' : 'key state'}`);
        }
      } else if ((region.versioning as ModelVersioning).safePoint < history.safePoint) {
        violated('TX8', `region ${id} starts with a safe point below ${history.safePoint}, which ${key} had before`);
      } else {
        for (let at = changes.length - 1, last = changes[at]; last && last.ts === undefined; last = changes[--at]) {
          last.ts = change.sinceTs;
        }
      }
    }
    if (change.type === 'start') {
      this.ledger.onOutcomeSafePoint(change.safePoints.outcomeSafePoint);
    }
  }

  advance(region: VersionedRegion, points: SafePoints): void {
    if (region.versioning !== undefined) {
      region.versioning = advanced(region.versioning, points);
      this.ledger.onOutcomeSafePoint(points.outcomeSafePoint);
      this.#tally.add('safe points advanced');
    }
  }

  /** Call this before the target's descriptor changes. */
  join(target: VersionedRegion, source: VersionedRegion): void {
    const isLeft = textOf(target.descriptor.range.start) < textOf(source.descriptor.range.start);
    const [left, right] = isLeft ? [target, source] : [source, target];
    const versioned = Number(left.versioning !== undefined) + Number(right.versioning !== undefined);
    if (versioned > 0) {
      this.#tally.add(versioned === 2 ? 'merges of versioned regions' : 'merges of a versioned and a plain region');
      this.noteLocks(source, 'merges with locks');
    }
    this.#justMerged.add(target);
    target.versioning = merged(left.versioning, right.versioning, textOf(right.descriptor.range.start));
  }

  /** Counts an event if it happens to a region that has a lock. */
  noteLocks({ descriptor, versioning }: VersionedRegion, event: string): void {
    if (versioning !== undefined && this.ledger.within(descriptor.range).some(({ state }) => state.lock)) {
      this.#tally.add(event);
    }
  }
}
