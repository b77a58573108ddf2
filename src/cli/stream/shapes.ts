/** How streams and their partitions are printed. */
import type { KeyRange } from '../../base/key-range.ts';
import { formatAge, formatBytes, formatDurationMs } from '../../base/units.ts';
import type {
  ListedPartition,
  StreamDetails,
  StreamPartition,
  StreamPin,
  StreamSummary,
} from '../../client/admin/streams.ts';
import { type ArchiveHole, type ArchiveStatus, isOpenHole } from '../../meta/archive.ts';
import { tsMs } from '../../meta/timestamp.ts';
import { type ListShape, type Single, section, sectionIfAny } from '../output/printer.ts';
import type { Column } from '../output/table.ts';
import { type KeyFormat, formatEnd, formatKey, formatStart } from '../text-form.ts';

const timeText = (unixMs: number): string => new Date(unixMs).toISOString();

const rangeText = ({ start, end }: KeyRange, format: KeyFormat): string =>
  `${formatStart(start, format)} .. ${formatEnd(end, format)}`;

const rangeObject = ({ start, end }: KeyRange, format: KeyFormat): object => ({
  start: formatKey(start, format),
  end: formatKey(end, format),
});

function restorePointText({ newestPointUnixMs, ageMs }: ArchiveStatus): string {
  return newestPointUnixMs === undefined ? 'none yet' : `${formatAge(ageMs)} ago`;
}

const holesText = ({ holes }: ArchiveStatus): string => `${holes.length}${holes.some(isOpenHole) ? ' (open)' : ''}`;

const ARCHIVE_COLUMNS: readonly Column<StreamSummary>[] = [
  { head: 'archive', cell: ({ archive }) => (archive === undefined ? '' : (archive.location ?? 'not reported')) },
  { head: 'restore-point', cell: ({ archive }) => (archive === undefined ? '' : restorePointText(archive)) },
  { head: 'holes', cell: ({ archive }) => (archive === undefined ? '' : holesText(archive)) },
];

const HOLE_COLUMNS: readonly Column<ArchiveHole>[] = [
  { head: 'from', cell: ({ fromUnixMs }) => timeText(fromUnixMs) },
  { head: 'until', cell: ({ untilUnixMs }) => (untilUnixMs === undefined ? 'open' : timeText(untilUnixMs)) },
  { head: 'reason', cell: ({ reason }) => reason },
];

const archiveObject = ({ location, newestPointUnixMs, ageMs, holes }: ArchiveStatus): object => ({
  location: location ?? null,
  newestPoint: newestPointUnixMs === undefined ? null : timeText(newestPointUnixMs),
  ageMs,
  holes: holes.map(({ fromUnixMs, untilUnixMs, reason }) => ({
    from: timeText(fromUnixMs),
    until: untilUnixMs === undefined ? null : timeText(untilUnixMs),
    reason,
  })),
});

/** @param streams the streams to print; the columns of archives appear only if one of them has an archive */
export const streamShape = (format: KeyFormat, streams: readonly StreamSummary[]): ListShape<StreamSummary> => ({
  kind: 'StreamList',
  columns: [
    { head: 'name', cell: ({ name }) => name },
    { head: 'keys', cell: ({ range }) => rangeText(range, format) },
    { head: 'values', cell: ({ values }) => values },
    { head: 'retention', cell: ({ retentionMs }) => formatDurationMs(retentionMs) },
    { head: 'max-retention', cell: ({ maxRetentionMs }) => formatDurationMs(maxRetentionMs) },
    { head: 'pins', cell: ({ pins }) => pins.length },
    ...(streams.some(({ archive }) => archive !== undefined) ? ARCHIVE_COLUMNS : []),
    { head: 'created', cell: ({ createdUnixMs }) => timeText(createdUnixMs), isWide: true },
  ],
  toObject: ({ name, range, values, retentionMs, maxRetentionMs, createdUnixMs, pins, archive }) => ({
    name,
    ...rangeObject(range, format),
    values,
    retentionMs,
    maxRetentionMs,
    createdAt: timeText(createdUnixMs),
    pins: pins.map(({ holder, fromUnixMs, lagMs }) => ({ holder, from: timeText(fromUnixMs), lagMs })),
    ...(archive === undefined ? {} : { archive: archiveObject(archive) }),
  }),
  name: ({ name }) => name,
});

export function streamSingle(stream: StreamSummary, format: KeyFormat): Single {
  const { columns, toObject } = streamShape(format, [stream]);
  return {
    document: { kind: 'Stream', ...toObject(stream) },
    name: stream.name,
    fields: columns.map(({ head, cell }) => ({ name: head, value: cell(stream) })),
  };
}

const stateOf = ({ closedUnixMs }: StreamPartition): string => (closedUnixMs === undefined ? 'open' : 'closed');

const partitionColumns = (format: KeyFormat): readonly Column<StreamPartition>[] => [
  { head: 'token', cell: ({ token }) => token },
  { head: 'keys', cell: (partition) => rangeText(partition, format) },
  { head: 'state', cell: stateOf },
  { head: 'kept-from', cell: ({ keptFromUnixMs }) => timeText(keptFromUnixMs) },
  { head: 'kept', cell: ({ bytes }) => formatBytes(bytes) },
  { head: 'lag', cell: ({ lagMs }) => (lagMs === undefined ? '' : formatDurationMs(lagMs)) },
  { head: 'parents', cell: ({ parents }) => parents.join(',') },
];

export const wasOpenAt = ({ openTs, endTs }: ListedPartition, unixMs: number): boolean =>
  tsMs(openTs) <= unixMs && (endTs === undefined || unixMs < tsMs(endTs));

export const listedShape = (format: KeyFormat): ListShape<ListedPartition> => ({
  kind: 'PartitionList',
  columns: [
    { head: 'token', cell: ({ token }) => token },
    { head: 'keys', cell: (partition) => rangeText(partition, format) },
    { head: 'region', cell: ({ holder }) => holder },
    { head: 'opened', cell: ({ openTs }) => timeText(tsMs(openTs)) },
    { head: 'closed', cell: ({ endTs }) => (endTs === undefined ? '' : timeText(tsMs(endTs))) },
    { head: 'parents', cell: ({ parents }) => parents.join(','), isWide: true },
    { head: 'children', cell: ({ children }) => children.join(','), isWide: true },
  ],
  toObject: ({ token, holder, openTs, endTs, parents, children, ...range }) => ({
    token,
    ...rangeObject(range, format),
    region: holder,
    openRevision: String(openTs),
    endRevision: endTs === undefined ? null : String(endTs),
    parents,
    children,
  }),
  name: ({ token }) => token,
});

const PIN_COLUMNS: readonly Column<StreamPin>[] = [
  { head: 'holder', cell: ({ holder }) => holder },
  { head: 'from', cell: ({ fromUnixMs }) => timeText(fromUnixMs) },
  { head: 'lag', cell: ({ lagMs }) => formatDurationMs(lagMs) },
];

export function detailsSingle(stream: StreamDetails, format: KeyFormat): Single {
  const { partitions, pins, bytes, lagMs, unrecordedRegions } = stream;
  const holes = stream.archive?.holes ?? [];
  const single = streamSingle(stream, format);
  const objects = partitions.map((partition) => ({
    token: partition.token,
    ...rangeObject(partition, format),
    state: stateOf(partition),
    keptFrom: timeText(partition.keptFromUnixMs),
    bytes: partition.bytes,
    lagMs: partition.lagMs ?? null,
    parents: partition.parents,
  }));
  return {
    ...single,
    document: { ...single.document, bytes, lagMs, unrecordedRegions, partitions: objects },
    fields: [
      ...single.fields,
      { name: 'kept', value: formatBytes(bytes) },
      { name: 'lag', value: formatDurationMs(lagMs) },
      { name: 'regions not recording yet', value: unrecordedRegions || undefined },
    ],
    sections: [
      section('Partitions', partitionColumns(format), partitions),
      sectionIfAny('Pins', PIN_COLUMNS, pins),
      sectionIfAny('Holes', HOLE_COLUMNS, holes),
    ],
  };
}
