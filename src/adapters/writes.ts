/** Writes as the host libraries expect them: a failure rejects, and a time to live may be over already. */
import type { WriteResult } from '../client/kv/batch.ts';
import type { Braid } from '../client/kv/kv.ts';

const DELETES_PER_BATCH = 1000;

/** Throws the error of the first write that failed. */
export function requireWritten(results: readonly WriteResult[]): void {
  for (const result of results) {
    if (result.type === 'failed') {
      throw result.error;
    }
  }
}

/** Stores a value for `ttlMs`, which may be Infinity. A value that has already expired still replaces the previous one. */
export async function putFor(view: Braid, key: string, value: string | Uint8Array, ttlMs: number): Promise<void> {
  if (ttlMs <= 0) {
    await view.delete(key);
  } else {
    await view.put(key, value, ttlMs === Infinity ? {} : { ttlMs });
  }
}

/** Deletes the keys of a scan in batches, so that memory use does not depend on their number. */
export async function deleteEach(view: Braid, scan: AsyncIterable<{ readonly key: Uint8Array }>): Promise<void> {
  const batch: { type: 'delete'; key: Uint8Array }[] = [];
  for await (const { key } of scan) {
    batch.push({ type: 'delete', key });
    if (batch.length === DELETES_PER_BATCH) {
      requireWritten(await view.writeMany(batch.splice(0)));
    }
  }
  requireWritten(await view.writeMany(batch));
}
