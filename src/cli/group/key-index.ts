/** The index of delivered keys of a group (`--key-index`), stored as empty entries in the cluster itself. */
import { AppError } from '../../base/app-error.ts';
import { EMPTY_BYTES, prefixEnd, utf8 } from '../../base/bytes.ts';
import { rangesOverlap } from '../../base/key-range.ts';
import type { StreamInfo } from '../../changestream/index.ts';
import type { Braid } from '../../client/kv/kv.ts';
import type { WriteOp } from '../../client/kv/kv-types.ts';
import { isRefusal } from '../../taskgroup/run/patience.ts';
import type { KeyIndex } from '../../taskgroup/sinks/deleted-ranges.ts';

const PAGE_KEYS = 1_000;

/** @throws AppError `InvalidArgument` if the stream would deliver the entries of the index */
export function openKeyIndex(db: Braid, prefix: string, group: string, stream: StreamInfo): KeyIndex {
  const name = `${prefix}${group}/`;
  const start = utf8(name);
  if (rangesOverlap({ start, end: prefixEnd(start) }, stream.range)) {
    throw new AppError('InvalidArgument', `the key index ${name} lies within stream ${stream.name}`, {
      hint: 'give --key-index a prefix outside the keys of the stream',
    });
  }
  const index = db.sub(start);
  const fail = (cause: unknown): never => {
    throw new AppError('Sink', `the key index ${name} cannot be used: ${(cause as Error).message}`, {
      retry: isRefusal(cause) ? 'never' : 'backoff',
      hint: 'the task must be allowed to read and write these keys, and each key must fit after this prefix',
      cause,
    });
  };
  const write = async (ops: readonly WriteOp<Uint8Array, Uint8Array>[], signal: AbortSignal): Promise<void> => {
    await index.writeMany(ops, { signal }).catch(fail);
  };
  return {
    add: (keys, signal) =>
      write(
        keys.map((key) => ({ type: 'put', key, value: EMPTY_BYTES })),
        signal,
      ),
    remove: (keys, signal) =>
      write(
        keys.map((key) => ({ type: 'delete', key })),
        signal,
      ),
    first: async (range, signal) => {
      const entries = await index.scan(range, { keysOnly: true, limit: PAGE_KEYS, signal }).toArray().catch(fail);
      return entries.map(({ key }) => key);
    },
  };
}
