/** Finds out how much of a file of large values lives, and empties one that is mostly dead. */
import { corruption, unseal } from '../../checksum.ts';
import type { NativeDatabase } from '../native.ts';
import type { Exclusively } from '../numbered-writes.ts';
import { ownKey, type OwnRecord } from '../own-records.ts';
import { allValues, endOf, inSteps, type Listed, readLists, startOf, valuesOf } from './lists.ts';
import { decodePointer } from './pointer.ts';
import { stagedBlocksOf } from './staged.ts';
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

async function living<T extends Listed>({ database }: ValueContext, values: readonly T[]): Promise<T[]> {
  const found = await database.getMany(values.map(({ key }) => key));
  return values.filter(({ key, file, offset }, i) => {
    const stored = found[i];
    const pointer = stored && decodePointer(key, stored);
    return pointer?.file === file && pointer.offset === offset;
  });
}

/** Whether a snapshot is staged in the file. Its values look dead, because they have no pointers yet. */
export async function isStagedIn(ctx: ValueContext, lists: readonly OwnRecord[]): Promise<boolean> {
  const blocks = stagedBlocksOf(lists);
  return blocks.length > 0 && (await living(ctx, blocks)).length > 0;
}

export interface Sample {
  /** The length of the file that was sampled. */
  readonly bytes: number;
  readonly share: number;
  /** The share of the largest value in the sample. Larger values are sampled more often. */
  readonly valueShare: number;
}

/** Estimates from a sample which share of the bytes of a file is live. */
export async function liveShare(ctx: ValueContext, lists: readonly OwnRecord[]): Promise<Sample> {
  const newest = lists.at(-1);
  if (newest === undefined || newest.value.length === 0) {
    return { bytes: 0, share: 1, valueShare: 1 };
  }
  const bytes = endOf(newest);
  /** How many samples fall into each value, by the offset at which it ends. */
  const hits = new Map<number, number>();
  const offsetOf = (sample: number): number => ((sample + ((sample * GOLDEN_RATIO) % 1)) * bytes) / SAMPLES;
  let taken = 0;
  let nextOffset = 0;
  const isHit = (end: number): boolean => {
    const before = taken;
    for (; nextOffset < end; nextOffset = offsetOf(++taken)) {
      hits.set(end, taken - before + 1);
    }
    return taken > before;
  };
  const samples = lists.flatMap((list, i) => {
    const next = lists[i + 1];
    return next === undefined || nextOffset < startOf(next) ? valuesOf(list, isHit) : [];
  });
  const valueShare = Math.max(...samples.map(({ length }) => length)) / bytes;
  const live = await living(ctx, samples);
  const liveHits = live.reduce((sum, { offset, length }) => sum + (hits.get(offset + length) as number), 0);
  return { bytes, share: liveHits / SAMPLES, valueShare };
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

/** Returns the bytes that were freed. */
export async function evacuate(ctx: ValueContext, file: number): Promise<number> {
  const { files, exclusively } = ctx;
  // After this, the database has all lists of the file.
  await exclusively(() => files.finish(file));
  const lists = await readLists(ctx.database, file);
  // This comes before any value is looked up: an installation writes all pointers before it deletes its staging keys.
  if (await isStagedIn(ctx, lists)) {
    return 0;
  }
  let bytes = 0;
  const live: Listed[] = [];
  for (const step of inSteps(allValues(lists), Infinity)) {
    bytes += step.reduce((sum, { length }) => sum + length, 0);
    live.push(...(await living(ctx, step)));
  }
  if (bytes !== files.lengths.get(file)) {
    throw corruption(ownKey('value-list', file), 'a list of large values is missing');
  }
  for (const step of inSteps(live, ctx.stepBytes)) {
    await move(ctx, step);
  }
  await exclusively((batch) =>
    files.drop(
      batch,
      file,
      lists.map(({ key }) => key),
    ),
  );
  return live.reduce((rest, { length }) => rest - length, bytes);
}
