/** `groups.json`: the task groups of a backup, with their settings and positions. */
import { escapeKey } from '../../base/bytes.ts';
import type { KeyRange } from '../../base/key-range.ts';
import { parsePartitionRecord } from '../../meta/partition-record.ts';
import type { SavedGroup } from '../../taskgroup/saved.ts';
import { CorruptBackupError } from '../errors.ts';
import { keyIn, parseFields } from './range-text.ts';

/** Limits the JSON objects in the file. A partition takes four, and the limit on checkpoints keeps a cluster below 200,000 partitions. */
const OBJECTS_MAX = 1_000_000;

export interface BackedUpGroup extends SavedGroup {
  /** The keys of its stream. */
  readonly range: KeyRange;
}

export function groupsText(groups: readonly BackedUpGroup[]): string {
  const lines = groups.map(({ range, partitions, ...group }) =>
    JSON.stringify({ ...group, start: escapeKey(range.start), end: escapeKey(range.end), partitions }),
  );
  return `{"groups":[\n${lines.join(',\n')}\n]}\n`;
}

const isObject = (value: unknown): value is Readonly<Record<string, unknown>> =>
  typeof value === 'object' && value !== null && !Array.isArray(value);

function groupFrom(value: unknown): BackedUpGroup | undefined {
  if (!isObject(value)) {
    return undefined;
  }
  const { name, stream, brokers, config, partitions } = value;
  const [start, end] = [keyIn(value, 'start'), keyIn(value, 'end')];
  const hasNames = typeof name === 'string' && typeof stream === 'string' && typeof brokers === 'string';
  const hasPositions =
    isObject(partitions) &&
    Object.values(partitions).every((record) => parsePartitionRecord(JSON.stringify(record)) !== undefined);
  return hasNames && hasPositions && isObject(config) && start !== undefined && end !== undefined
    ? { name, stream, brokers, config, range: { start, end }, partitions: partitions as SavedGroup['partitions'] }
    : undefined;
}

/** @param name what errors call the file */
export function parseGroups(text: string, name: string): readonly BackedUpGroup[] {
  const listed = parseFields(text, OBJECTS_MAX)?.['groups'];
  const groups = Array.isArray(listed) ? (listed as unknown[]).map(groupFrom) : [undefined];
  if (!groups.every((group) => group !== undefined)) {
    throw new CorruptBackupError(name, 'a field is missing or invalid');
  }
  return groups;
}
