/** The first and the last frame of a range file: JSON, so that later versions can say more in them. */
import { escapeKey, unescapeKey } from '../../../base/bytes.ts';
import { shapeOf } from '../../import/json-text.ts';

/** Which keys a file holds, and as of when. */
export interface RangeHead {
  readonly clusterId: string;
  readonly regionId: number;
  /** First key. */
  readonly start: Uint8Array;
  /** Cluster time of the reading, Unix milliseconds; 0 = not known. */
  readonly readAtMs: number;
}

export interface RangeEnd {
  /** Exclusive; empty = no bound. */
  readonly end: Uint8Array;
  readonly entries: number;
  readonly bytes: number;
  /** Commit timestamp that the entries are as of; 0 = not known. */
  readonly revision: bigint;
}

type Fields = Readonly<Record<string, unknown>>;

export const headText = ({ clusterId, regionId, start, readAtMs }: RangeHead): string =>
  JSON.stringify({ clusterId, regionId, start: escapeKey(start), readAtMs });

export const endText = ({ end, entries, bytes, revision }: RangeEnd): string =>
  JSON.stringify({ end: escapeKey(end), entries, bytes, revision: String(revision) });

/** Undefined if the text is not one of {@link headText}. */
export function parseHead(text: string): RangeHead | undefined {
  const fields = parseFields(text);
  const clusterId = fields?.['clusterId'];
  const regionId = countIn(fields, 'regionId');
  const start = keyIn(fields, 'start');
  const readAtMs = countIn(fields, 'readAtMs');
  return typeof clusterId !== 'string' || regionId === undefined || start === undefined || readAtMs === undefined
    ? undefined
    : { clusterId, regionId, start, readAtMs };
}

/** Undefined if the text is not one of {@link endText}. */
export function parseEnd(text: string): RangeEnd | undefined {
  const fields = parseFields(text);
  const end = keyIn(fields, 'end');
  const entries = countIn(fields, 'entries');
  const bytes = countIn(fields, 'bytes');
  const revision = revisionIn(fields, 'revision');
  return end === undefined || entries === undefined || bytes === undefined || revision === undefined
    ? undefined
    : { end, entries, bytes, revision };
}

/** Parsed JSON can take forty times the memory of its text, so its shape is checked first. */
const DEPTH_MAX = 8;
/** Far more than the head of a file or a manifest has. */
export const OBJECTS_MAX = 10_000;
/** Names and values of one object, on average. */
const PARTS_PER_OBJECT = 22;

/** The fields of a JSON object; undefined if the text is none, or more complex than anything in a backup. */
export function parseFields(text: string, objectsMax: number = OBJECTS_MAX): Fields | undefined {
  const { depth, containers, parts } = shapeOf(text);
  if (depth > DEPTH_MAX || containers > objectsMax || parts > PARTS_PER_OBJECT * (containers + OBJECTS_MAX)) {
    return undefined;
  }
  try {
    const value = JSON.parse(text) as unknown;
    return typeof value === 'object' && value !== null && !Array.isArray(value) ? (value as Fields) : undefined;
  } catch {
    return undefined;
  }
}

export function countIn(fields: Fields | undefined, name: string): number | undefined {
  const value = fields?.[name];
  return Number.isSafeInteger(value) && (value as number) >= 0 ? (value as number) : undefined;
}

export function keyIn(fields: Fields | undefined, name: string): Uint8Array | undefined {
  const value = fields?.[name];
  return typeof value === 'string' ? unescapeKey(value) : undefined;
}

export function revisionIn(fields: Fields | undefined, name: string): bigint | undefined {
  const value = fields?.[name];
  return typeof value === 'string' && /^\d{1,20}$/.test(value) ? BigInt(value) : undefined;
}
