/** The documents, users and task groups of an archive. They are polled, and stored again whenever they have changed. */
import { utf8 } from '../../base/bytes.ts';
import { parseYaml } from '../../documents/yaml-reader.ts';
import { type BackedUpGroup, parseGroups } from '../format/groups-file.ts';
import { sha256Of } from '../format/sha256.ts';
import { saveDocuments, saveGroups } from '../metadata.ts';
import type { ArchiveJob } from './job.ts';
import { keyRangeOf, type RestorePoint } from './manifest.ts';
import { type ArchiveReader, readJson } from './reader.ts';

interface Metadata {
  /** In the formats of a backup's `documents.yaml` and `groups.json`. */
  readonly documents: string;
  readonly groups: string | null;
}

/** Returns the text that a function writes, or null if it writes none. */
async function textOf(
  save: (output: { writeText(name: string, text: string): Promise<void> }) => Promise<unknown>,
): Promise<string | null> {
  let written: string | null = null;
  await save({ writeText: (_, text) => Promise.resolve(void (written = text)) });
  return written;
}

/** Returns whether it has stored a version. The positions of groups do not count, because a restored group starts again anyway. */
export async function pollMetadata(job: ArchiveJob, stores: 'always' | 'changes' = 'changes'): Promise<boolean> {
  const { cluster, writer } = job;
  const ranges = [keyRangeOf(writer.draft.range)];
  const documents = (await job.persist(() => textOf((output) => saveDocuments(cluster, output, ranges)))) ?? '';
  const listed = await job.persist(() => cluster.admin.groups.list(cluster.limits));
  const settings = listed.map(({ name, stream, brokers, config, partitions }) => [
    name,
    stream,
    brokers,
    config,
    partitions > 0,
  ]);
  const digest = sha256Of(JSON.stringify([documents, settings]));
  if (stores === 'changes' && digest === writer.draft.metadata.at(-1)?.digest) {
    return false;
  }
  const metadata: Metadata = {
    documents,
    groups: await job.persist(() => textOf((output) => saveGroups(cluster, output, ranges))),
  };
  await writer.put('metadata', utf8(JSON.stringify(metadata)), (ref) =>
    writer.update({
      metadata: [...writer.draft.metadata, { ...ref, digest, afterMs: writer.draft.newest?.untilMs ?? 0 }],
    }),
  );
  return true;
}

const isAccess = (document: unknown): boolean => ['User', 'Revocation'].includes((document as { kind: string }).kind);

/** Returns the documents and groups of a restore point, but the newest users and revocations, so that no right returns. */
export async function metadataAt(
  { store, manifest }: ArchiveReader,
  point: RestorePoint,
): Promise<{ readonly documents: string; readonly groups: readonly BackedUpGroup[] }> {
  const newestRef = manifest.metadata.at(-1);
  const ref = manifest.metadata.findLast(({ afterMs }) => afterMs < point.untilMs) ?? manifest.metadata[0];
  if (newestRef === undefined || ref === undefined) {
    return { documents: '', groups: [] };
  }
  const newest = await readJson<Metadata>(store, newestRef);
  const then = ref === newestRef ? newest : await readJson<Metadata>(store, ref);
  const documents = [
    ...parseYaml(then.documents).filter((one) => !isAccess(one)),
    ...parseYaml(newest.documents).filter(isAccess),
  ];
  return {
    documents: documents.map((document) => `${JSON.stringify(document)}\n`).join('---\n'),
    groups: then.groups === null ? [] : parseGroups(then.groups, store.describe(ref.name)),
  };
}
