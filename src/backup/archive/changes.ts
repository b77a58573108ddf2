/** Lists the archived changes of some keys, each with the restore point that comes just before it. */
import { endOfPrefix, keyAfter, toLatin1 } from '../../base/bytes.ts';
import { InvalidArgumentError } from '../../client/core/errors.ts';
import { requireKnownOptions } from '../../client/core/options.ts';
import type { Prefix, RawKey } from '../../client/kv/array-key.ts';
import { asRevision, revisionMs } from '../../meta/revision.ts';
import { prefixBytes, selectingPrefix } from '../cluster.ts';
import { Cut } from './cut.ts';
import type { RestorePoint } from './manifest.ts';
import { restorableSpans } from './points.ts';
import { ArchiveReader } from './reader.ts';
import { concerns } from './restore.ts';
import { type ArchiveLocation, storeOf } from './run.ts';
import type { ArchivedChange } from './segment.ts';

/** The times of changes come from the stores, and those of restore points from PD. They differ by less than this. */
const CLOCK_MARGIN_MS = 5_000;
/** A writer that has restarted repeats at most the recent changes. */
const REMEMBERED_MAX = 200_000;
/** Changes wait for the restore point that contains them. Without one for long, they are listed with the last point before them. */
const WAITING_MAX = 20_000;

export interface ChangeQuery {
  readonly key?: RawKey | undefined;
  /** Without `key` and `prefix`, the changes of all keys are listed. */
  readonly prefix?: Prefix | undefined;
  readonly sinceMs?: number | undefined;
  readonly untilMs?: number | undefined;
  readonly signal?: AbortSignal | undefined;
}

export interface ListedChange {
  readonly type: ArchivedChange['type'];
  /** Cluster time in Unix milliseconds. */
  readonly timeMs: number;
  readonly revision: bigint;
  readonly key: Uint8Array;
  /** The value of a put. */
  readonly value: Uint8Array | undefined;
  /** The exclusive end of a range deletion. It is empty if the range has no end. */
  readonly end: Uint8Array | undefined;
  /** The time of the last restore point without this change, if the archive has one. */
  readonly restoreToMs: number | undefined;
}

/** Yields the changes of each key in order. Those of different regions are only roughly ordered by time. */
export async function* archivedChanges(
  location: ArchiveLocation,
  query: ChangeQuery = {},
): AsyncGenerator<ListedChange, void, undefined> {
  requireKnownOptions('archivedChanges', query, ['key', 'prefix', 'sinceMs', 'untilMs', 'signal']);
  const { key, prefix, sinceMs = 0, untilMs = Infinity, signal } = query;
  if (key !== undefined && prefix !== undefined) {
    throw new InvalidArgumentError('key and prefix cannot be used together');
  }
  const start = key === undefined ? selectingPrefix(prefix) : prefixBytes(key);
  const range = { start, end: key === undefined ? endOfPrefix(start) : keyAfter(start) };
  const archive = await ArchiveReader.open(await storeOf(location));
  const oldestMs = restorableSpans(archive.manifest)[0]?.fromMs ?? Infinity;
  const timeOf = ({ revision }: ArchivedChange): number => revisionMs(asRevision(revision));
  const seen = new Set<string>();
  const isNew = (change: ArchivedChange): boolean => {
    const id = `${change.revision}.${change.number}.${toLatin1(change.key)}`;
    if (seen.size >= REMEMBERED_MAX) {
      seen.clear();
    }
    return seen.size < seen.add(id).size;
  };
  let waiting: ArchivedChange[] = [];
  let previous: RestorePoint | undefined;
  const listed = (change: ArchivedChange): ListedChange => ({
    type: change.type,
    timeMs: timeOf(change),
    revision: change.revision,
    key: change.key,
    value: change.type === 'put' ? change.value : undefined,
    end: change.type === 'delete-range' ? change.value : undefined,
    restoreToMs: previous !== undefined && previous.untilMs >= oldestMs ? previous.untilMs : undefined,
  });
  function* pass(points: readonly RestorePoint[]): Generator<ListedChange, void, undefined> {
    for (const point of points) {
      const cut = waiting.length > 0 ? new Cut(point) : undefined;
      const contained = new Set(waiting.filter((change) => cut?.keeps(change)));
      waiting = waiting.filter((change) => !contained.has(change));
      yield* [...contained].map(listed);
      previous = point;
    }
  }
  const first = (await archive.segmentAt(sinceMs - CLOCK_MARGIN_MS))?.firstSequence ?? 0;
  for await (const { sequence, changes, points } of archive.batches(first, Infinity)) {
    signal?.throwIfAborted();
    yield* pass(points.filter((point) => point.sequence < sequence));
    waiting = waiting.concat(
      changes.filter((one) => concerns(one, range) && timeOf(one) >= sinceMs && timeOf(one) <= untilMs && isNew(one)),
    );
    yield* pass(points.filter((point) => point.sequence === sequence));
    yield* waiting.splice(0, Math.max(0, waiting.length - WAITING_MAX)).map(listed);
    if (waiting.length === 0 && (previous?.fromMs ?? 0) > untilMs + CLOCK_MARGIN_MS) {
      return;
    }
  }
  yield* pass(archive.manifest.points);
  yield* waiting.map(listed);
}
