/** Reads by key that may come from memory against those that may not. */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { toHex, utf8 } from '../../src/base/bytes.ts';
import { createLevelEngineFactory, dataKey } from '../../src/engine/index.ts';
import { createRng } from '../../src/env/rng.ts';

const KEYS = 60;
const keyOf = (i: number) => dataKey(utf8(`k${i}`));
const textOf = (values: readonly (Uint8Array | undefined)[]) => values.map((value) => value && toHex(value));

test.each([0, 8_000, 4_000_000])('both show the same under writes, with %i bytes of cache', async (blockCacheBytes) => {
  const path = await mkdtemp(join(tmpdir(), 'braid-points-'));
  const engine = await createLevelEngineFactory({ blockCacheBytes }).open({ path, createIfMissing: true });
  onTestFinished(() => engine.close().then(() => rm(path, { recursive: true })));
  await engine.raiseFormat?.();
  const rng = createRng(blockCacheBytes + 1);
  const all = Array.from({ length: KEYS }, (_, i) => keyOf(i));
  for (let round = 0; round < 300; round++) {
    // A pair is always written together, so a reader must never see it apart.
    const pair = 2 * rng.below(KEYS / 2);
    const value = utf8(String(round).repeat([0, 1, 1, 20, 2000][rng.below(5)] as number));
    const deletes = rng.below(4) === 0;
    const batch = engine.createBatch();
    [pair, pair + 1].forEach((i) => (deletes ? batch.del(keyOf(i)) : batch.put(keyOf(i), value)));
    const earlier = engine.getMany(all);
    const written = engine.write(batch);
    for (const racing of [earlier, engine.getMany(all)]) {
      const [first, second] = textOf((await racing).slice(pair));
      expect(first).toBe(second);
    }
    await written;
    const snapshot = engine.snapshot();
    expect(textOf(await engine.getMany(all))).toEqual(textOf(await engine.getMany(all, snapshot)));
    snapshot.close();
  }
});
