/**
 * A base is a copy of all keys, read region by region without a snapshot, so that it makes no region versioned. Alone it may show half
 * of a transaction. The changes since its start repair that.
 */
import { utf8 } from '../../base/bytes.ts';
import { MIB } from '../../base/units.ts';
import type { ObjectStore } from '../../objectstore/object-store.ts';
import { RangeCopier } from '../create/range-copier.ts';
import { Throttle } from '../create/throttle.ts';
import { countEntries, fileFromJson, fileToJson, inKeyOrder, type RangeFile } from '../format/manifest.ts';
import { rangeFileName } from '../format/names.ts';
import { RetryBudget } from '../retry-budget.ts';
import type { ArchiveJob } from './job.ts';
import { type Base, CorruptArchiveError } from './manifest.ts';
import { pollMetadata } from './metadata.ts';
import { readJson } from './reader.ts';

/** The restore of a prefix reads whole files. */
const FILE_BYTES: number = 4 * MIB;

/**
 * The watch must be ready, so that every later write is in the log. Returns whether the base was kept.
 * @param mayDiscard allows discarding the base if the key changes while it is taken.
 */
export async function takeBase(job: ArchiveJob, mayDiscard: boolean): Promise<boolean> {
  const { cluster, writer, range, signal, keyId, keyChanges } = job;
  const written: string[] = [];
  const firstSequence = writer.draft.sequence + 1;
  const writeRange = async (content: AsyncIterable<Uint8Array>): Promise<string> => {
    // A file is small, and in memory it can be sent again.
    const name = await writer.write('base', Buffer.concat(await Array.fromAsync(content)));
    written.push(name);
    return name;
  };
  await job.onEvent({ type: 'base-started' });
  const copier = new RangeCopier([range], {
    cluster: cluster.data,
    clusterId: writer.draft.clusterId,
    output: { fileBytesTarget: FILE_BYTES, writeRange },
    concurrency: cluster.concurrency,
    throttle: new Throttle(job.clock, job.settings.bytesPerSecond),
    retryBudget: new RetryBudget(job.clock, Infinity, signal),
    signal,
    onProgress: () => Promise.resolve(),
  });
  const files = inKeyOrder(await copier.run());
  // A base needs no object that is older than itself, which may be lost or encrypted with a retired key.
  await pollMetadata(job, 'always');
  const end = await job.now();
  const facts = {
    firstSequence,
    keyId,
    endTs: String(end.ts),
    endMs: end.ms,
    firstPointMs: null,
    entries: countEntries(files),
    fileBytes: files.reduce((sum, file) => sum + file.fileBytes, 0),
  };
  let isKept = false;
  await writer.put('files', utf8(JSON.stringify(files.map(fileToJson))), (ref) => {
    // The status reads only this list. If the base must be kept after a change of the key, the status can miss a key that its files need.
    isKept = !mayDiscard || job.keyChanges === keyChanges;
    if (isKept) {
      writer.update({ bases: [...writer.draft.bases, { ...ref, ...facts }] });
    }
  });
  written.forEach((name) => writer.inFlight.delete(name));
  await job.onEvent(
    isKept
      ? { type: 'base-finished', entries: facts.entries, bytes: facts.fileBytes }
      : { type: 'warning', message: 'the encryption key changed during the base, so the base is taken again' },
  );
  return isKept;
}

/** Returns the files in key order. */
export async function readBaseFiles(store: ObjectStore, base: Base): Promise<RangeFile[]> {
  // A backup's manifest allows only the names of its own files.
  return (await readJson<{ readonly file: string }[]>(store, base)).map((fields) => {
    const file = fileFromJson({ ...fields, file: rangeFileName(1) });
    if (file === undefined) {
      throw new CorruptArchiveError(store.describe(base.name), 'corrupt');
    }
    return { ...file, file: fields.file };
  });
}
