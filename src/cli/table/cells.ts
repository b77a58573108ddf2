/** Converts between the fields of stored records and the cells of CSV. JSON stays text wherever it can, so that numbers keep their digits. */
import { equalBytes, hasHalfPair, utf8 } from '../../base/bytes.ts';
import { utf8Codec } from '../../client/kv/codecs.ts';
import type { FormatName } from '../../client/kv/schema.ts';
import { UsageError } from '../failure.ts';
import { compactJson } from '../import/json-text.ts';
import { elementOf } from '../import/key-columns.ts';
import { valueCodecOf } from './stored-table.ts';

export const CELL_TYPES = ['string', 'integer', 'bigint', 'float', 'boolean', 'date', 'json'] as const;
export type CellType = (typeof CELL_TYPES)[number];

/** The columns of an export that are not fields. */
export const KEY_COLUMN = '_key';
export const EXPIRY_COLUMN = '_expireAt';

const JSON_CODEC = valueCodecOf('json');
const MSGPACK_CODEC = valueCodecOf('msgpack');

/** Reads `NAME` or `NAME:TYPE`. */
export function parseTypedColumn(word: string): [name: string, type: CellType] {
  const [, name = word, given = 'string'] = /^(.*):(.*)$/s.exec(word) ?? [];
  const type = CELL_TYPES.find((one) => one === given);
  if (type === undefined) {
    throw new UsageError(`${JSON.stringify(word)} has an unknown type`, `the types are ${CELL_TYPES.join(', ')}`);
  }
  return [name, type];
}

/** Returns the JSON text of a cell, or undefined if the cell does not have this type. */
export function jsonOfCell(type: CellType, cell: string): string | undefined {
  try {
    switch (type) {
      case 'string':
        return JSON.stringify(cell);
      case 'json':
        JSON.parse(cell);
        return compactJson(cell);
      case 'date': {
        // A time without an offset is refused, because it would depend on the time zone.
        const instant = Temporal.Instant.from(/^\d{4}-\d\d-\d\d$/.test(cell) ? `${cell}T00:00Z` : cell);
        return JSON.stringify(new Date(instant.epochMilliseconds));
      }
      default:
        return (elementOf({ name: '', type }, cell) as bigint | number | boolean | undefined)?.toString();
    }
  } catch {
    return undefined;
  }
}

/** Returns the type that restores exactly this JSON text from a cell. */
export function typeOfJson(text: string): CellType {
  if (text.startsWith('"')) {
    return hasHalfPair(JSON.parse(text) as string) ? 'json' : 'string';
  }
  return (['integer', 'float', 'boolean'] as const).find((type) => jsonOfCell(type, text) === text) ?? 'json';
}

/** Returns the type of a column that has cells of both types. */
export const commonType = (a: CellType, b: CellType): CellType =>
  a === b ? a : [a, b].every((type) => type === 'integer' || type === 'float') ? 'float' : 'json';

/**
 * Returns the stored form of a JSON text. In MessagePack, the fields with the types `date` and `bigint` become such values.
 * @throws CodecError if a number would be rounded
 */
export function storedForm(format: FormatName, text: string, types?: ReadonlyMap<string, CellType>): Uint8Array {
  if (format === 'json') {
    return utf8(text);
  }
  const record = JSON_CODEC.decode(utf8(text)) as Record<string, unknown>;
  types?.forEach((type, name) => {
    if ((type === 'date' || type === 'bigint') && Object.hasOwn(record, name)) {
      record[name] = type === 'date' ? new Date(record[name] as string) : BigInt(record[name] as number);
    }
  });
  return MSGPACK_CODEC.encode(record);
}

/** Returns the JSON text from which {@link storedForm} makes exactly these bytes, or undefined if there is none. */
export function exactJson(format: FormatName, bytes: Uint8Array): string | undefined {
  try {
    const text = utf8Codec.decode(format === 'json' ? bytes : JSON_CODEC.encode(MSGPACK_CODEC.decode(bytes)));
    JSON.parse(text);
    return equalBytes(storedForm(format, text), bytes) ? text : undefined;
  } catch {
    return undefined;
  }
}
