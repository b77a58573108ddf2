/** Writes as the host libraries expect them: a time to live may be over already, and a deletion may have any number of keys. */
import { ENTRY_BYTES_MAX, KEY_BYTES_MAX } from '../client/core/defaults.ts';
import { ttlMsOf } from '../client/kv/exact-ttl.ts';
import type { Braid } from '../client/kv/kv.ts';
import type { CallQueue } from './call-queue.ts';

interface Keyed {
  readonly key: Uint8Array;
}

const DELETES_PER_BATCH = 1000;

/** Stores a value for `ttlMs`, which may be Infinity. An undefined or already expired value deletes the previous one. */
export async function putFor(
  view: Braid,
  key: Uint8Array,
  value: Uint8Array | undefined,
  ttlMs: number,
): Promise<void> {
  if (value === undefined || ttlMs <= 0) {
    await view.delete(key);
  } else {
    await view.put(key, value, ttlMs === Infinity ? {} : { ttlMs });
  }
}

/** Queues a {@link putFor}. A write that the SDK may refuse is never combined with others, because they would share its result. */
export function queuePut(
  calls: CallQueue,
  key: Uint8Array,
  value: Uint8Array | undefined,
  ttlMs: number,
  after?: (view: Braid) => Promise<void>,
): Promise<void> {
  const validMs = ttlMs <= 0 || ttlMs === Infinity ? ttlMs : ttlMsOf(ttlMs);
  const put = (view: Braid): Promise<void> => putFor(view, key, value, validMs).then(() => after?.(view));
  const fits = (value?.length ?? 0) <= ENTRY_BYTES_MAX - KEY_BYTES_MAX;
  return fits ? calls.overwrite('value', key, put) : calls.write([key], put);
}

/** Deletes the keys of a scan in batches, so that memory use does not depend on their number. */
export async function deleteEach(view: Braid, scan: AsyncIterable<Keyed> | Iterable<Keyed>): Promise<void> {
  const batch: { type: 'delete'; key: Uint8Array }[] = [];
  for await (const { key } of scan) {
    batch.push({ type: 'delete', key });
    if (batch.length === DELETES_PER_BATCH) {
      await view.writeMany(batch.splice(0));
    }
  }
  await view.writeMany(batch);
}
