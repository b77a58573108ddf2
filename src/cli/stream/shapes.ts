/** How streams and their partitions are printed. */
import type { KeyRange } from '../../base/key-range.ts';
import { formatBytes, formatDurationMs } from '../../base/units.ts';
import type {
  ListedPartition,
  StreamDetails,
  StreamPartition,
  StreamPin,
  StreamSummary,
} from '../../client/admin/streams.ts';
import { tsMs } from '../../meta/timestamp.ts';
import { type ListShape, type Single, section } from '../output/printer.ts';
import type { Column } from '../output/table.ts';
import { type KeyFormat, formatEnd, formatKey, formatStart } from '../text-form.ts';

const timeText = (unixMs: number): string => new Date(unixMs).toISOString();

const rangeText = ({ start, end }: KeyRange, format: KeyFormat): string =>
  `${formatStart(start, format)} .. ${formatEnd(end, format)}`;

const rangeObject = ({ start, end }: KeyRange, format: KeyFormat): object => ({
  start: formatKey(start, format),
  end: formatKey(end, format),
});

export const streamShape = (format: KeyFormat): ListShape<StreamSummary> => ({
  kind: 'StreamList',
  columns: [
    { head: 'name', cell: ({ name }) => name },
    { head: 'keys', cell: ({ range }) => rangeText(range, format) },
    { head: 'values', cell: ({ values }) => values },
    { head: 'retention', cell: ({ retentionMs }) => formatDurationMs(retentionMs) },
    { head: 'max-retention', cell: ({ maxRetentionMs }) => formatDurationMs(maxRetentionMs) },
    { head: 'pins', cell: ({ pins }) => pins.length },
    { head: 'created', cell: ({ createdUnixMs }) => timeText(createdUnixMs), isWide: true },
  ],
  toObject: ({ name, range, values, retentionMs, maxRetentionMs, createdUnixMs, pins }) => ({
    name,
    ...rangeObject(range, format),
    values,
    retentionMs,
    maxRetentionMs,
    createdAt: timeText(createdUnixMs),
    pins: pins.map(({ holder, fromUnixMs, lagMs }) => ({ holder, from: timeText(fromUnixMs), lagMs })),
  }),
  name: ({ name }) => name,
});

export function streamSingle(stream: StreamSummary, format: KeyFormat): Single {
  const { columns, toObject } = streamShape(format);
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
      ...(unrecordedRegions === 0 ? [] : [{ name: 'regions not recording yet', value: unrecordedRegions }]),
    ],
    sections: [
      section('Partitions', partitionColumns(format), partitions),
      ...(pins.length === 0 ? [] : [section('Pins', PIN_COLUMNS, pins)]),
    ],
  };
}
