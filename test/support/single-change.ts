/** Old versions stored each change in a record of its own, and the history still reads that form. */
import type { Change } from '../../src/codec/change-record.ts';
import { encodeRecord } from '../../src/codec/record.ts';

export function encodeChange(change: Change, offset: number): Uint8Array {
  switch (change.type) {
    case 'put':
      return encodeRecord(1, [
        0,
        change.key,
        change.value,
        change.expireAtMs,
        change.previous ?? null,
        change.existed,
        offset,
      ]);
    case 'delete':
      return encodeRecord(1, [1, change.key, change.previous ?? null, change.cause === 'ttl', offset]);
    case 'delete-range':
      return encodeRecord(1, [2, change.start, change.end, offset]);
  }
}
