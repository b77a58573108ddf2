/** Saves what a backup holds besides entries: documents, which include users and settings, and task groups. */
import { type KeyRange, rangeCovers } from '../base/key-range.ts';
import { exportText, inApplyOrder, isWorthKeeping } from '../documents/export.ts';
import type { Cluster } from './cluster.ts';
import { belongsTo } from './document-scope.ts';
import { groupsText } from './format/groups-file.ts';
import type { DocumentsFile, GroupsFile } from './format/manifest.ts';
import { DOCUMENTS_FILE, GROUPS_FILE } from './format/names.ts';
import { sha256Of } from './format/sha256.ts';
import type { BackupOutput } from './output.ts';

type TextOutput = Pick<BackupOutput, 'writeText'>;

export async function saveDocuments(
  { admin, limits }: Cluster,
  output: TextOutput,
  ranges: readonly KeyRange[],
): Promise<DocumentsFile> {
  const listed = (await admin.documents.list(limits)).documents;
  const documents = inApplyOrder(listed.filter((one) => isWorthKeeping(one) && belongsTo(one, ranges)));
  const text = exportText(documents);
  await output.writeText(DOCUMENTS_FILE, text);
  return { file: DOCUMENTS_FILE, documents: documents.length, sha256: sha256Of(text) };
}

/**
 * Saves the groups whose streams lie within one of the ranges, because the address of another group's sink may be a secret.
 * Returns undefined if there are none. A group whose stream was dropped has nothing to read, and is omitted.
 */
export async function saveGroups(
  { admin, limits }: Cluster,
  output: TextOutput,
  ranges: readonly KeyRange[],
): Promise<GroupsFile | undefined> {
  const [saved, streams] = await Promise.all([admin.groups.save(limits), admin.streams.list(limits)]);
  const groups = saved.flatMap((group) => {
    const stream = streams.find(({ name }) => name === group.stream);
    return stream && ranges.some((range) => rangeCovers(range, stream.range)) ? { ...group, range: stream.range } : [];
  });
  if (groups.length === 0) {
    return undefined;
  }
  const text = groupsText(groups);
  await output.writeText(GROUPS_FILE, text);
  return { file: GROUPS_FILE, groups: groups.length, sha256: sha256Of(text) };
}
