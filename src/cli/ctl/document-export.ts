/** Documents as a file that `braid ctl apply` takes again, whole. */
import type { DocumentInfo } from '../../client/admin/documents.ts';
import { isArchiveStream } from '../../meta/archive.ts';
import { toPlainYaml } from '../output/document.ts';
import { exportedDocument } from './document-shapes.ts';

/** Whether such a file needs it. Completed Assignments are history; what is as by default needs no document. */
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

export const exportText = (documents: readonly DocumentInfo[]): string =>
  documents.map((document) => toPlainYaml(exportedDocument(document))).join('---\n');
