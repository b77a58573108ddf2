/** The first and the last frame of a range file. They are JSON, so that later versions can add fields. */
import { escapeKey, unescapeKey } from '../../base/bytes.ts';
import { shapeOf } from '../../base/json-shape.ts';

export interface RangeHead {
  readonly clusterId: string;
  readonly regionId: number;
  /** The inclusive start of the file's range. */
  readonly start: Uint8Array;
  /** The cluster time of the read, in Unix milliseconds, or 0 if it is unknown. */
  readonly readAtMs: number;
}

export interface RangeEnd {
  /** The exclusive end of the file's range. It is empty if there is no bound. */
  readonly end: Uint8Array;
  readonly entries: number;
  readonly bytes: number;
  /** The file reflects every change up to this revision. It is 0 if it is unknown. */
  readonly revision: bigint;
}

type Fields = Readonly<Record<string, unknown>>;

export const headText = ({ clusterId, regionId, start, readAtMs }: RangeHead): string =>
  JSON.stringify({ clusterId, regionId, start: escapeKey(start), readAtMs });

export const endText = ({ end, entries, bytes, revision }: RangeEnd): string =>
  JSON.stringify({ end: escapeKey(end), entries, bytes, revision: String(revision) });

/** Returns undefined if the text was not written by {@link headText}. */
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

/** Returns undefined if the text was not written by {@link endText}. */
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
/** Far more objects than the head of a range file or of a manifest has. */
export const OBJECTS_MAX = 10_000;
/** The average number of names and values that an object may have. */
const PARTS_PER_OBJECT = 22;

/** Returns undefined if the text is not a JSON object, or is more complex than anything in a backup. */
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
