/** Exports documents as YAML that `braid ctl apply` accepts. Backups and `ctl` share it. */
import type { DocumentInfo } from '../client/admin/documents.ts';
import { isArchiveStream } from '../meta/archive.ts';
import { yamlText } from './yaml-text.ts';

export const API_VERSION = 'braid/v1';

/** Whether an export includes the document. It omits completed Assignments, and documents that only state the defaults. */
export function isWorthKeeping({ kind, settled, metadata, spec, observed, written }: DocumentInfo): boolean {
  switch (kind) {
    case 'Partition':
      return written !== null;
    case 'Assignment':
      return !settled;
    case 'PlacementRule':
      return metadata.resourceVersion > 0;
    case 'Scheduler':
      return observed?.['changed'] === true;
    case 'Stream':
      // The stream of an archive belongs to this cluster. In another one, it would record changes that nothing reads.
      return !isArchiveStream(metadata.name);
    case 'User':
    case 'Revocation':
      return true;
    case 'Config':
      return Object.keys(spec).length > 0;
  }
}

/** Partitions come first, so that Assignments find them. */
export const inApplyOrder = (documents: readonly DocumentInfo[]): readonly DocumentInfo[] =>
  documents.toSorted((a, b) => Number(a.kind === 'Assignment') - Number(b.kind === 'Assignment'));

/** Returns what `apply` needs of a document, without its status and versions. */
export const exportedDocument = ({
  kind,
  metadata,
  spec,
  written,
}: DocumentInfo): { readonly kind: string; readonly metadata: object; readonly spec: unknown } => ({
  kind,
  metadata: { name: metadata.name },
  spec: written ?? spec,
});

export const exportText = (documents: readonly DocumentInfo[]): string =>
  documents.map((document) => yamlText({ apiVersion: API_VERSION, ...exportedDocument(document) }, true)).join('---\n');
