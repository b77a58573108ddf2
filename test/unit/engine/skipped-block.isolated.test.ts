/** Without the verifying binding, a page still fails if its iterator has skipped a block. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { utf8 } from '../../../src/base/bytes.ts';
import { FULL_RANGE } from '../../../src/base/key-range.ts';
import { createLevelEngineFactory, dataKey, dataRange, isDamage } from '../../../src/engine/index.ts';
import { tablesOf } from '../../../src/engine/level/tables/manifest.ts';
import { flipBit } from '../../support/flip-bit.ts';

vi.mock('../../../src/engine/level-binding.ts', () => ({ verifyingBinding: () => ({ problem: 'absent' }) }));

const KEYS = 2000;

test.each([
  { limit: 0.75 * KEYS },
  { limit: 0.75 * KEYS, reverse: true },
  { limit: 0.75 * KEYS, keysOnly: true },
  { limit: KEYS, maxBytes: 80 * KEYS },
])('a full page of %j reports a block that cannot be decompressed', async (shape) => {
  const path = mkdtempSync(join(tmpdir(), 'braid-skipped-'));
  onTestFinished(() => rmSync(path, { recursive: true, force: true }));
  const open = () => createLevelEngineFactory({ blockCacheBytes: 0 }).open({ path, createIfMissing: true });
  const writer = await open();
  const batch = writer.createBatch();
  for (let i = 0; i < KEYS; i++) {
    batch.put(dataKey(utf8(String(10_000 + i))), new Uint8Array(100));
  }
  await writer.write(batch);
  await writer.close();
  const engine = await open();
  onTestFinished(() => engine.close());
  const options = { range: dataRange(FULL_RANGE), ...shape };
  expect(await engine.scan(options)).toMatchObject({ more: true });

  // These bytes are more than a compressed block, so they include the length and the type of one.
  const [table] = await tablesOf(path);
  for (let i = 0; i < 1000; i++) {
    flipBit(table?.path ?? '', ((table?.bytes ?? 0) >> 1) + i, 7);
  }
  await expect(engine.scan(options)).rejects.toMatchObject({ message: expect.stringContaining('Corruption: ') });
  await expect(engine.scan(options)).rejects.toSatisfy(isDamage);
});
