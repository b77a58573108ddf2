import { expect, test } from 'vitest';
import { utf8 } from '../../../src/base/bytes.ts';
import type { WriteOp } from '../../../src/codec/command.ts';
import type { Region } from '../../../src/meta/region.ts';
import { WriteMemory } from '../../../src/region/conflicts/write-memory.ts';
import type { WriteRequest } from '../../../src/region/messages.ts';

test('the old value of a key is uncertain while the removal of its expired value is in flight', () => {
  const memory = new WriteMemory(1, 1, {} as Region);
  const ops: readonly WriteOp[] = [{ type: 'expire', key: utf8('a'), expireAtMs: 1_000 }];
  const request = { ops } as WriteRequest;
  memory.noteProposed(request);
  expect([memory.isSettled('a'), memory.isSettled('b')]).toEqual([false, true]);
  memory.noteAnswered([request], { type: 'overwritten' });
  expect(memory.isSettled('a')).toBe(true);
});
