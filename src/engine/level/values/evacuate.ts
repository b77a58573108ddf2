/** Finds out how much of a file of large values lives, and empties one that is mostly dead. */
import { corruption, unseal } from '../../checksum.ts';
import type { NativeDatabase } from '../native.ts';
import type { Exclusively } from '../numbered-writes.ts';
import { numberAt, numberInKey, ownKey, readOwnRecords, unpackList } from '../own-records.ts';
import { decodePointer, type Pointer } from './pointer.ts';
import type { ValueFiles } from './value-files.ts';

const SAMPLES = 64;
/** Its multiples fall evenly, and in step with no pattern of writes. */
const GOLDEN_RATIO: number = (Math.sqrt(5) - 1) / 2;

export interface ValueContext {
  readonly database: NativeDatabase;
  readonly files: ValueFiles;
  readonly exclusively: Exclusively;
  /** One batch rewrites about so many bytes. */
  readonly stepBytes: number;
}

interface Listed extends Pointer {
  readonly key: Uint8Array;
}

export interface Contents {
  readonly lists: readonly Uint8Array[];
  readonly values: readonly Listed[];
  readonly bytes: number;
}

export async function contentsOf({ database }: Pick<ValueContext, 'database'>, file: number): Promise<Contents> {
  const records = await readOwnRecords(database, ownKey('value-list', file));
  const values: Listed[] = [];
  let bytes = 0;
  for (const record of records) {
    const items = unpackList(record.value);
    for (let i = 0, offset = numberInKey(record.key, 1); i < items.length; i += 2) {
      const length = numberAt(items[i + 1] as Uint8Array, 0);
      values.push({ key: items[i] as Uint8Array, file, offset, length });
      offset += length;
      bytes += length;
    }
  }
  return { lists: records.map(({ key }) => key), values, bytes };
}

export function* inSteps(values: readonly Listed[], stepBytes: number): Generator<Listed[]> {
  let from = 0;
  let bytes = 0;
  for (const [i, { length }] of values.entries()) {
    bytes += length;
    if (bytes >= stepBytes || i === values.length - 1) {
      yield values.slice(from, i + 1);
      from = i + 1;
      bytes = 0;
    }
  }
}

async function living<T extends Listed>({ database }: ValueContext, values: readonly T[]): Promise<T[]> {
  const found = await database.getMany(values.map(({ key }) => key));
  return values.filter(({ key, file, offset }, i) => {
    const stored = found[i];
    const pointer = stored && decodePointer(key, stored);
    return pointer?.file === file && pointer.offset === offset;
  });
}

/** Of the bytes, estimated. */
export async function liveShare(ctx: ValueContext, { values, bytes }: Contents): Promise<number> {
  const samples: Listed[] = [];
  const nextOffset = (): number => ((samples.length + ((samples.length * GOLDEN_RATIO) % 1)) * bytes) / SAMPLES;
  for (const value of values) {
    while (samples.length < SAMPLES && nextOffset() < value.offset + value.length) {
      samples.push(value);
    }
  }
  return (await living(ctx, samples)).length / SAMPLES;
}

async function move(ctx: ValueContext, values: readonly Listed[]): Promise<void> {
  const { files, exclusively } = ctx;
  const sealed = await files.readers.readMany(values);
  const read = values.map((one, i) => ({ ...one, value: unseal(one.key, sealed[i] as Uint8Array) }));
  await exclusively(async (batch) => {
    // Only now can nobody replace them.
    for (const { key, value } of await living(ctx, read)) {
      files.add(batch, key, value);
    }
    await files.sync(batch);
    await batch.commit();
  });
}

export async function evacuate(ctx: ValueContext, file: number): Promise<void> {
  const { files, exclusively } = ctx;
  // Behind this the database has all lists of the file.
  await exclusively(() => files.finish(file));
  const { lists, values, bytes } = await contentsOf(ctx, file);
  if (bytes !== files.lengths.get(file)) {
    throw corruption(ownKey('value-list', file), 'a list of large values is missing');
  }
  for (const step of inSteps(await living(ctx, values), ctx.stepBytes)) {
    await move(ctx, step);
  }
  await exclusively((batch) => files.drop(batch, file, lists));
}
