/** Prints the manifest of a backup as a table or a document. */
import { formatBytes } from '../../base/units.ts';
import { positionBehind } from '../../changestream/position.ts';
import type { Single } from '../output/printer.ts';
import { type KeyFormat, boundsObject, formatAge, formatCount, formatNumberOf, rangeText } from '../text-form.ts';
import { countEntries, type Manifest } from '../../backup/format/manifest.ts';

const isoOrNull = (ms: number): string | null => (ms === 0 ? null : new Date(ms).toISOString());

/** @param more fields that follow those of the manifest */
export function contentSingle(manifest: Manifest, format: KeyFormat, more: Partial<Single> = {}): Single {
  const { files, documents, groups, consistentAt } = manifest;
  const entries = countEntries(files);
  const bytes = files.reduce((sum, file) => sum + file.bytes, 0);
  const fileBytes = files.reduce((sum, file) => sum + file.fileBytes, 0);
  const readTimes = files.flatMap(({ readAtMs }) => (readAtMs === 0 ? [] : [readAtMs]));
  const first = readTimes.reduce((a, b) => Math.min(a, b), readTimes[0] ?? 0);
  const last = readTimes.reduce((a, b) => Math.max(a, b), 0);
  const position =
    first === 0
      ? null
      : positionBehind(
          files.map(({ range, revision }) => ({ ...range, ts: revision })),
          first,
        );
  return {
    document: {
      kind: 'Backup',
      clusterId: manifest.clusterId,
      braidVersion: manifest.braidVersion,
      featureLevel: manifest.featureLevel,
      startedAt: isoOrNull(manifest.startedAtMs),
      finishedAt: isoOrNull(manifest.finishedAtMs),
      ranges: manifest.ranges.map((range) => boundsObject(range, format)),
      consistentAt: consistentAt?.toString() ?? null,
      entries,
      sizeBytes: bytes,
      fileBytes,
      documents: documents?.documents ?? null,
      groups: groups?.groups ?? 0,
      position,
      files: files.map((file) => ({
        file: file.file,
        ...boundsObject(file.range, format),
        regionId: file.regionId,
        readAt: isoOrNull(file.readAtMs),
        revision: file.revision,
        entries: file.entries,
        sizeBytes: file.bytes,
        fileBytes: file.fileBytes,
      })),
      ...more.document,
    },
    fields: [
      { name: 'cluster', value: manifest.clusterId },
      { name: 'keys', value: manifest.ranges.map((range) => rangeText(range, format)).join(' ') },
      { name: 'entries', value: formatCount(entries) },
      {
        name: 'size',
        value: `${formatBytes(bytes)}, ${formatBytes(fileBytes)} in ${formatNumberOf(files.length, 'file')}`,
      },
      {
        name: 'as of',
        value:
          consistentAt !== undefined
            ? `${new Date(last === 0 ? manifest.startedAtMs : last).toISOString()}, consistent across all regions`
            : first === 0
              ? 'not known'
              : `${new Date(first).toISOString()}${last === first ? '' : `, the latest region ${formatAge(last - first)} later`}`,
      },
      { name: 'documents', value: documents === undefined ? 'left out' : documents.documents },
      { name: 'task groups', value: groups?.groups },
      { name: 'program', value: manifest.braidVersion, isWide: true },
      { name: 'position', value: position ?? 'not known', isWide: true },
      ...(more.fields ?? []),
    ],
    sections: more.sections ?? [],
  };
}
