/** What the database knows of its journal. */
import { addSealed, type CopyingBatch, unseal } from '../../checksum.ts';
import type { NativeDatabase } from '../native.ts';
import { numberAt, ownKey, packNumbers } from '../own-records.ts';

const HEAD_KEY: Uint8Array = ownKey('journal-head');

export interface Head {
  readonly salt: number;
  /** Records before this one do not count: what lived of them is in the database. */
  readonly first: number;
  /** This record was durable: a journal that ends before it has lost something. */
  readonly last: number;
}

export const putHead = (batch: CopyingBatch, { salt, first, last }: Head): void =>
  addSealed(batch, HEAD_KEY, packNumbers(salt, first, last));

export async function readHead(database: NativeDatabase): Promise<Head | undefined> {
  const sealed = await database.get(HEAD_KEY);
  const packed = sealed && unseal(HEAD_KEY, sealed);
  return packed && { salt: numberAt(packed, 0), first: numberAt(packed, 1), last: numberAt(packed, 2) };
}
