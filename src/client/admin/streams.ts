/** Manages streams: key ranges whose changes are retained even while no consumer is connected. Each is a document of kind Stream. */
import { fromHex, toHex } from '../../base/bytes.ts';
import type { KeyRange } from '../../base/key-range.ts';
import { Catalogue } from '../../changestream/catalogue.ts';
import { type HistoryAccess, tokenOf } from '../../changestream/history.ts';
import type { ChangeSource, Partition, StreamInfo } from '../../changestream/index.ts';
import { recordAll } from '../../changestream/layout.ts';
import { layoutOf } from '../../changestream/partitions.ts';
import { fromWirePart } from '../../codec/listed-part-wire.ts';
import type { ArchiveReport, ArchiveStatus } from '../../meta/archive.ts';
import { tsMs } from '../../meta/timestamp.ts';
import { adminMethods } from '../../rpc/services/admin.ts';
import type { AdminCalls } from './calls.ts';
import { type DocumentInfo, Documents } from './documents.ts';
import { argumentText } from '../core/argument-text.ts';
import { InvalidArgumentError, RefusedError } from '../core/errors.ts';
import { type CallOptions, requireKnownOptions, CALL_OPTIONS } from '../core/options.ts';
import { refuseAmbiguity } from '../core/stray-fields.ts';
import type { Prefix } from '../kv/array-key.ts';
import { all, prefix as prefixRange } from '../kv/ranges.ts';
import { historyAccess } from '../watch/access.ts';
import { changeSource } from '../watch/change-source.ts';

export type { ArchiveHole, ArchiveReport, ArchiveStatus } from '../../meta/archive.ts';

export interface StreamOptions extends CallOptions {
  /** The key range of the stream. Default: all keys. */
  readonly range?: KeyRange | undefined;
  /** The prefix of the stream's keys, as an alternative to `range`. */
  readonly prefix?: Prefix | undefined;
  /** Which values consumers receive with each change. Default: `new`. */
  readonly values?: StreamInfo['values'] | undefined;
  /** How long changes are retained. Default: one day. */
  readonly retentionMs?: number | undefined;
  /** How long pins may retain a change. Default: one week, or the retention if that is longer. */
  readonly maxRetentionMs?: number | undefined;
}

export interface StreamPin {
  readonly holder: string;
  /** The pin retains changes from this cluster time onward. */
  readonly fromUnixMs: number;
  readonly lagMs: number;
}

export interface StreamSummary extends StreamInfo {
  readonly maxRetentionMs: number;
  readonly createdUnixMs: number;
  readonly pins: readonly StreamPin[];
  /** Present if an archive follows the stream. */
  readonly archive?: ArchiveStatus | undefined;
}

export interface StreamPartition extends Partition {
  /** The tokens of the parent partitions, including those that have been discarded. */
  readonly parents: readonly string[];
  readonly keptFromUnixMs: number;
  /** When the partition was closed, or undefined while it is still being written. */
  readonly closedUnixMs: number | undefined;
  /** The age of the partition's watermark, or undefined once the partition is closed. */
  readonly lagMs: number | undefined;
  /** The size on each replica. It includes changes to keys of the region that are outside the stream's range. */
  readonly bytes: number;
}

export interface ListedPartition extends Partition {
  /** The region that currently serves the partition. */
  readonly holder: number;
  /** The revision at which the partition ends, or undefined while it is still being written. */
  readonly endTs: bigint | undefined;
  /** The tokens of the parent partitions, including those that have been discarded or are outside the stream's range. */
  readonly parents: readonly string[];
  readonly children: readonly string[];
}

export interface StreamDetails extends StreamSummary {
  /** The partitions, oldest first. */
  readonly partitions: readonly StreamPartition[];
  readonly bytes: number;
  /** The age of the oldest watermark. */
  readonly lagMs: number;
  /** The number of regions that have not started recording yet. */
  readonly unrecordedRegions: number;
}

const CREATE_OPTIONS = [...CALL_OPTIONS, 'range', 'prefix', 'values', 'retentionMs', 'maxRetentionMs'];

export class Streams {
  readonly #calls: AdminCalls;
  readonly #documents: Documents;

  constructor(calls: AdminCalls) {
    this.#calls = calls;
    this.#documents = new Documents(calls);
  }

  /**
   * Creates a stream, and resolves when every region of its range records changes. The call is idempotent.
   * @throws RefusedError `Conflict` if the stream exists with other settings
   */
  async create(name: string, options: StreamOptions = {}): Promise<StreamSummary> {
    requireKnownOptions('streams.create', options, CREATE_OPTIONS);
    refuseAmbiguity('streams.create', options, ['range', 'prefix']);
    const {
      prefix,
      range = prefix === undefined ? all() : prefixRange(prefix),
      values,
      retentionMs,
      maxRetentionMs,
      ...limits
    } = options;
    const spec = {
      range: { start: toHex(range.start) || undefined, end: toHex(range.end) || undefined, encoding: 'hex' },
      values,
      retention: durationText(retentionMs),
      maxRetention: durationText(maxRetentionMs),
    };
    const documents = [{ kind: 'Stream', metadata: { name }, spec }];
    const [planned] = await this.#documents.apply(documents, { ...limits, dryRun: true });
    if (planned?.outcome === 'changed') {
      throw new RefusedError('Conflict', `stream ${name} already exists with other settings`, {
        hint: `change its document: braid ctl export stream ${name}, then braid ctl apply`,
      });
    }
    const [result] = await this.#documents.apply(documents, limits);
    const stream = summaryOf(result?.after as DocumentInfo);
    await recordAll(layoutOf(this.#access(limits), stream, limits.signal));
    return stream;
  }

  async list(options?: CallOptions): Promise<readonly StreamSummary[]> {
    return (await this.#documents.list({ ...options, kind: 'Stream' })).documents.map(summaryOf);
  }

  async get(name: string, options?: CallOptions): Promise<StreamSummary> {
    // An empty name would select all streams.
    return summaryOf(await this.#documents.get('Stream', name === '' ? '""' : name, options));
  }

  /** Returns the details of a stream by asking each of its regions which changes it retains. */
  async show(name: string, options: CallOptions = {}): Promise<StreamDetails> {
    const stream = await this.get(name, options);
    const { parts, unrecorded } = await new Catalogue(this.#access(options), stream.range, options.signal).survey();
    return {
      ...stream,
      partitions: parts.map((part) => ({
        token: tokenOf(part),
        start: part.start,
        end: part.end,
        openTs: part.openTs,
        parents: part.parents.map(tokenOf),
        keptFromUnixMs: tsMs(part.forgottenTs ?? part.openTs),
        closedUnixMs: part.endTs === undefined ? undefined : tsMs(part.endTs),
        lagMs: part.lagMs,
        bytes: part.bytes,
      })),
      bytes: parts.reduce((sum, { bytes }) => sum + bytes, 0),
      lagMs: parts.reduce((most, { lagMs = 0 }) => Math.max(most, lagMs), 0),
      unrecordedRegions: unrecorded,
    };
  }

  /** Returns the stream's partitions from PD's catalogue, oldest first. No store has to respond, but the list may be a few seconds old. */
  async partitions(name: string, options?: CallOptions): Promise<readonly ListedPartition[]> {
    const { range } = await this.get(name, options);
    const request = { startKey: range.start, endKey: range.end };
    const { partitions } = await this.#calls.read(adminMethods.listPartitions, request, options);
    return partitions.map(({ holder, children, ...wire }) => {
      const part = fromWirePart(wire);
      const { start, end, openTs, endTs, parents } = part;
      return { token: tokenOf(part), start, end, openTs, endTs, holder, parents, children };
    });
  }

  /** Deletes a stream. Its history is discarded, except for what a watcher or another stream still needs. */
  async drop(name: string, options?: CallOptions): Promise<void> {
    await this.#documents.delete('Stream', name, options);
  }

  /**
   * Retains the changes after `revision` beyond the retention period, up to `maxRetentionMs`. A pin expires one day after it was last set.
   */
  async pin(name: string, holder: string, revision: bigint, options?: CallOptions): Promise<void> {
    if (typeof revision !== 'bigint') {
      throw new InvalidArgumentError(`pin needs a revision, which is a bigint, got ${argumentText(revision)}`);
    }
    const request = { stream: name, holder, fromUnixMs: Math.max(0, tsMs(revision)) };
    await this.#calls.read(adminMethods.pinStream, request, options);
  }

  async unpin(name: string, holder: string, options?: CallOptions): Promise<void> {
    await this.#calls.read(adminMethods.pinStream, { stream: name, holder }, options);
  }

  /**
   * Tells PD the state of the archive that follows a stream, for `ctl check` and the metrics.
   * @throws RefusedError `ResourceNotFound` if there is no such stream of an archive
   */
  async reportArchive(stream: string, report: ArchiveReport, options?: CallOptions): Promise<void> {
    const wholeMs = (unixMs: number | undefined): number | undefined => unixMs && Math.floor(unixMs);
    const request = {
      stream,
      location: report.location,
      damage: report.damage,
      newestPointUnixMs: wholeMs(report.newestPointUnixMs),
      holes: report.holes.map(({ fromUnixMs, untilUnixMs, reason }) => ({
        fromUnixMs: Math.floor(fromUnixMs),
        untilUnixMs: wholeMs(untilUnixMs),
        reason,
      })),
    };
    await this.#calls.read(adminMethods.reportArchive, request, options);
  }

  /** Returns a change source for consumers that divide the partitions of a stream among themselves. */
  source(): ChangeSource {
    return changeSource(this.#calls.core, this);
  }

  #access({ timeoutMs }: CallOptions): HistoryAccess {
    const { core } = this.#calls;
    return historyAccess(core, timeoutMs ?? core.options.timeoutMs);
  }
}

const durationText = (ms: number | undefined): string | undefined => (ms === undefined ? undefined : `${ms}ms`);

type Observed = Pick<StreamSummary, 'retentionMs' | 'maxRetentionMs' | 'pins' | 'archive'> &
  Record<'startHex' | 'endHex', string>;

function summaryOf({ metadata, spec, observed, createdUnixMs }: DocumentInfo): StreamSummary {
  const { startHex, endHex, ...rest } = observed as Observed;
  const range = { start: fromHex(startHex) as Uint8Array, end: fromHex(endHex) as Uint8Array };
  return { name: metadata.name, range, values: spec['values'] as StreamInfo['values'], createdUnixMs, ...rest };
}
