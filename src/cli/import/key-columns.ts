/** The columns that make up an array key, as `--key-columns` lists them. */
import type { TupleElement } from '../../base/tuple-encoding.ts';
import { UsageError } from '../failure.ts';

export interface KeyColumn {
  readonly name: string;
  readonly type: keyof typeof READERS;
}

const isInteger = (text: string): boolean => /^-?\d{1,600}$/.test(text);
const isDecimal = (text: string): boolean => /^-?\d+(\.\d+)?(e[+-]?\d+)?$/i.test(text);

/** The types have the names and the encodings that `arrayKey` gives them. */
const READERS: Readonly<
  Record<'string' | 'integer' | 'bigint' | 'float' | 'boolean', (text: string) => TupleElement | undefined>
> = {
  string: (text) => text,
  integer: (text) => (isInteger(text) && Number.isSafeInteger(Number(text)) ? BigInt(text) : undefined),
  bigint: (text) => (isInteger(text) ? BigInt(text) : undefined),
  float: (text) => (isDecimal(text) && Number.isFinite(Number(text)) ? Number(text) + 0 : undefined),
  boolean: (text) => (text === 'true' || text === 'false' ? text === 'true' : undefined),
};

/** Returns undefined if the text is not of the column's type. */
export const elementOf = ({ type }: KeyColumn, text: string): TupleElement | undefined => READERS[type](text);

/** Reads `NAME` or `NAME:TYPE`. */
export function parseKeyColumn(word: string): KeyColumn {
  const [, name = word, type = 'string'] = /^(.*):(.*)$/.exec(word) ?? [];
  if (name === '' || !Object.hasOwn(READERS, type)) {
    throw new UsageError(
      `--key-columns: ${JSON.stringify(word)} is neither NAME nor NAME:TYPE`,
      `the types are ${Object.keys(READERS).join(', ')}; a name with a colon needs its type`,
    );
  }
  return { name, type: type as KeyColumn['type'] };
}
