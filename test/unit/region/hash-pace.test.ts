/** A consistency check holds a snapshot, so its pace decides how long deleted data stays on the disk. */
import { expect, test } from 'vitest';
import { utf8 } from '../../../src/base/bytes.ts';
import { storeId } from '../../../src/base/ids.ts';
import { encodeDataValue } from '../../../src/codec/data-value.ts';
import { dataKey } from '../../../src/engine/keyspace.ts';
import { sleep } from '../../../src/env/clock.ts';
import { HashJob } from '../../../src/region/consistency/hash.ts';
import { sketchRegion, StoreHarness } from '../../support/store-harness.ts';

async function hashMs(isUrgent: boolean, fullStores: readonly number[], pageMs = 0): Promise<number> {
  const s = await StoreHarness.open();
  const batch = s.engine.createBatch();
  for (let i = 0; i < 5_000; i++) {
    batch.put(dataKey(utf8(`k${i}`)), encodeDataValue(utf8('v'), 0));
  }
  await s.wait(s.engine.write(batch));
  s.ctx.cluster.fullStores = fullStores.map(storeId);
  const { range } = sketchRegion({ id: 1, start: 'b', end: 'y' });
  const scan = s.engine.scan.bind(s.engine);
  s.engine.scan = async (options) => {
    await sleep(s.ctx.clock, pageMs, 'slow page');
    return scan({ ...options, limit: pageMs === 0 ? options.limit : 1 });
  };
  const startMs = s.ctx.clock.monoMs();
  await s.wait(
    new Promise((done) => {
      void new HashJob({ ctx: s.ctx, index: 1, range, regionState: utf8(''), isUrgent, onProgress: () => {}, done });
    }),
  );
  return s.ctx.clock.monoMs() - startMs;
}

test('a hash does not pause between its pages while a disk is full', async () => {
  const urgentMs = await hashMs(true, []);
  expect(await hashMs(false, [])).toBeGreaterThan(5 * urgentMs);
  expect(await hashMs(false, [2])).toBe(urgentMs);
});

test('a long hash rests less and less', async () => {
  const urgentMs = await hashMs(true, [], 50);
  const restingMs = await hashMs(false, [], 50);
  expect(restingMs / urgentMs).toBeGreaterThan(4);
  expect(restingMs / urgentMs).toBeLessThan(5);
});
