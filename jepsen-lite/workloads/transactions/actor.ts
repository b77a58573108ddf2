/** What the workloads with transactions need from a client. The simulator runs the same workloads. */
import { fromUtf8 } from '../../../src/base/bytes.ts';
import type { Braid } from '../../../src/client/kv/kv.ts';
import { range } from '../../../src/client/kv/ranges.ts';
import { text } from '../../perform.ts';
import type { Turn } from '../workload.ts';

export type Row = readonly [key: string, value: string];

export interface TextReader {
  getMany(keys: readonly string[]): Promise<(string | null)[]>;
  scan(start: string, end: string, reverse: boolean): Promise<Row[]>;
}

export interface TextTransaction extends TextReader {
  /** Null deletes the key. */
  set(key: string, value: string | null): void;
}

export interface Transactor {
  readonly isolation: 'serializable' | 'snapshot';
  /** `work` may run several times. */
  transact<T>(work: (tx: TextTransaction) => Promise<T>): Promise<T>;
  /** Reads as of one moment. */
  look<T>(work: (snapshot: TextReader) => Promise<T>): Promise<T>;
}

export interface Actor extends Pick<Turn, 'rng' | 'db' | 'read' | 'unique' | 'record'> {
  readonly transactor: Transactor;
  /** The keys of the workload in ascending order. No other key lies between them. */
  readonly keys: readonly string[];
  /** If it is set, a step uses only these keys, and takes no snapshot. They are a part of `keys`. */
  readonly nearKeys?: readonly string[] | undefined;
  /** The share of steps that are plain calls. */
  readonly plainShare: number;
}

export interface TransactionWorkload {
  step(actor: Actor): Promise<unknown>;
  /** Reads all keys. It resolves to undefined if that has failed. */
  readAll(actor: Actor): ReturnType<Turn['record']>;
}

export const after = (key: string): string => `${key}\0`;

/** Returns the values of the actor's keys, which it reads either one by one or with a scan. */
export async function readKeys(
  reader: TextReader,
  { keys }: Actor,
  how: 'get' | 'scan' | 'reverse',
): Promise<(string | null)[]> {
  if (how === 'get') {
    return reader.getMany(keys);
  }
  const rows = new Map(await reader.scan(keys[0] as string, after(keys.at(-1) as string), how === 'reverse'));
  return keys.map((key) => rows.get(key) ?? null);
}

export const READ_METHODS = ['get', 'scan', 'reverse'] as const;

type SdkReader = Pick<Parameters<Parameters<Braid['transaction']>[0]>[0], 'getMany' | 'scan'>;

export const readerOf = (source: SdkReader): TextReader => ({
  getMany: async (keys) => (await source.getMany(keys)).map(text),
  scan: async (start, end, reverse) => {
    const rows: Row[] = [];
    for await (const { key, value } of source.scan(range(start, end), { reverse })) {
      rows.push([fromUtf8(key), fromUtf8(value)]);
    }
    return rows;
  },
});

export interface SdkHooks {
  /** The function of a transaction has written something and ended. Its commit is about to send the first message. */
  readonly onCommit?: () => void;
}

export const sdkTransactor = (db: Braid, isolation: Transactor['isolation'], hooks: SdkHooks = {}): Transactor => ({
  isolation,
  transact: (work) =>
    db.transaction(
      async (tx) => {
        let isWriting = false;
        const result = await work({
          ...readerOf(tx),
          set: (key, written) => {
            isWriting = true;
            return written === null ? tx.delete(key) : tx.put(key, written);
          },
        });
        if (isWriting) {
          hooks.onCommit?.();
        }
        return result;
      },
      { isolation },
    ),
  look: async (work) => {
    await using snapshot = await db.snapshot();
    return await work(readerOf(snapshot));
  },
});
