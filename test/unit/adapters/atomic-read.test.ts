import { setImmediate } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { readAtomically } from '../../../src/adapters/level/atomic-read.ts';
import { STEP_KEYS } from '../../../src/adapters/reads.ts';
import { utf8 } from '../../../src/base/bytes.ts';
import type { Braid } from '../../../src/client/kv/kv.ts';
import { numbered, stub } from '../../support/stubs.ts';

test('a read of several steps closes its snapshot when the read has finished', async () => {
  const events: string[] = [];
  const snapshot = stub<Awaited<ReturnType<Braid['snapshot']>>>({
    [Symbol.asyncDispose]: async () => void events.push('closed'),
  });
  const view = stub<Braid>({ snapshot: async () => snapshot });
  const keys = numbered(STEP_KEYS + 1, (i) => utf8(`k${i}`));
  await readAtomically(view, keys, async () => {
    await setImmediate();
    events.push('read');
    return [];
  });
  expect(events).toEqual(['read', 'closed']);
});
