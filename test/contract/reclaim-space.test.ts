/** Space of deleted records comes back on a real disk. */
import { randomBytes } from 'node:crypto';
import { statSync } from 'node:fs';
import { mkdtemp, readdir, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { utf8 } from '../../src/base/bytes.ts';
import { logIndex, regionId } from '../../src/base/ids.ts';
import { KIB, MIB } from '../../src/base/units.ts';
import { createLevelEngineFactory, dataKey, dataRange, raftLogKey } from '../../src/engine/index.ts';
import type { LevelEngine } from '../../src/engine/level/level-engine.ts';
import type { Clock } from '../../src/env/clock.ts';
import { realClock } from '../../src/env/real/index.ts';
import { Compactor } from '../../src/engine/level/compaction.ts';

const RECORDS = 6 * 1024;
const REGION = dataRange({ start: utf8('a'), end: utf8('b') });

let root: string;
let engine: LevelEngine;
let space: Compactor;

/** Rests are a hundredth as long. */
function quickClock(): Clock {
  const clock = realClock();
  return {
    monoMs: () => clock.monoMs(),
    wallMs: () => clock.wallMs(),
    setTimer: (ms, fn, tag) => clock.setTimer(ms / 100, fn, tag),
    clearTimer: (timer) => clock.clearTimer(timer),
    defer: (fn, tag) => clock.defer(fn, tag),
  };
}

beforeEach(async () => {
  root = await mkdtemp(join(tmpdir(), 'braid-space-'));
  engine = (await createLevelEngineFactory().open({ path: join(root, 'db'), createIfMissing: true })) as LevelEngine;
  space = new Compactor(engine, quickClock(), (error) => expect.unreachable(String(error)));
});

afterEach(async () => {
  await space.stop();
  await engine.close();
  await rm(root, { recursive: true });
});

const userKey = (i: number): Uint8Array => dataKey(utf8(`a${String(i).padStart(6, '0')}`));
const logKey = (i: number): Uint8Array => raftLogKey(regionId(3), logIndex(i));

async function each(key: (i: number) => Uint8Array, to: number, value: (() => Uint8Array) | undefined): Promise<void> {
  for (let i = 0; i < to;) {
    const batch = engine.createBatch();
    for (const end = Math.min(to, i + 256); i < end; i++) {
      if (value === undefined) {
        batch.del(key(i));
      } else {
        batch.put(key(i), value());
      }
    }
    await engine.write(batch);
  }
}

async function bytesOnDisk(): Promise<number> {
  const path = join(root, 'db');
  // LevelDB deletes a log in the background after it has written the table, also between the listing and this check.
  const sizes = (await readdir(path)).map((name) => statSync(join(path, name), { throwIfNoEntry: false })?.size ?? 0);
  return sizes.reduce((sum, size) => sum + size, 0);
}

const cut = (bytes: number): void => space.logTruncated(regionId(3), 1, RECORDS - 1, bytes);

const value = (): Uint8Array => randomBytes(4 * KIB);

describe('space of deleted records', () => {
  test('of a range comes back, and what lives stays', async () => {
    await each(userKey, RECORDS, value);
    await each(userKey, RECORDS - 256, undefined);
    expect(await bytesOnDisk()).toBeGreaterThan(20 * MIB);
    space.measured(REGION, 256 * 4 * KIB);
    const neighbor = dataRange({ start: utf8('b'), end: utf8('c') });
    expect([space.isPending(REGION), space.isPending(neighbor)]).toEqual([true, false]);
    await space.idle();
    expect(space.isPending(REGION)).toBe(false);
    expect(await bytesOnDisk()).toBeLessThan(4 * MIB);
    expect((await engine.scan({ range: REGION, limit: 1000, maxBytes: 8 * MIB })).entries).toHaveLength(256);
  });

  test('of emptied ranges comes back once they add up, also while readers keep opening new views', async () => {
    await each(userKey, RECORDS, value);
    await each(userKey, RECORDS, undefined);
    const middle = userKey(RECORDS / 2);
    space.emptied({ start: REGION.start, end: middle, keys: 9_999 });
    await space.idle();
    expect(await bytesOnDisk()).toBeGreaterThan(20 * MIB);
    const compact = engine.compact.bind(engine);
    engine.compact = (range, deletedBy) => {
      const view = engine.snapshot();
      return compact(range, deletedBy).finally(() => view.close());
    };
    space.emptied({ start: middle, end: REGION.end, keys: 1 });
    await space.idle();
    expect(await bytesOnDisk()).toBeLessThan(4 * MIB);
  });

  test('of logs comes back when enough was cut', async () => {
    await each(logKey, RECORDS, value);
    await each(logKey, RECORDS, undefined);
    cut(4 * MIB);
    await space.idle();
    expect(await bytesOnDisk()).toBeGreaterThan(20 * MIB);
    cut(20 * MIB);
    await space.idle();
    expect(await bytesOnDisk()).toBeLessThan(4 * MIB);
  });

  test('of logs that are cut while others are compacted counts for the next time', async () => {
    // One step takes all of it.
    await each(logKey, RECORDS / 2, value);
    const compact = engine.compact.bind(engine);
    let isFirst = true;
    engine.compact = async (range) => {
      const done = await compact(range);
      if (isFirst) {
        isFirst = false;
        await each(logKey, RECORDS / 2, undefined);
        cut(24 * MIB);
      }
      return done;
    };
    cut(24 * MIB);
    await space.idle();
    expect(await bytesOnDisk()).toBeLessThan(4 * MIB);
  });

  test('of logs comes back although a view was open while LevelDB compacted them', async () => {
    await each(logKey, 256, value);
    const view = engine.snapshot();
    for (let i = 0; i < 8 * RECORDS;) {
      const batch = engine.createBatch();
      for (const end = i + 512; i < end; i++) {
        batch.put(logKey(i), value());
        if (i >= 4096) {
          batch.del(logKey(i - 4096));
        }
      }
      await engine.write(batch);
    }
    await each((i) => logKey(8 * RECORDS - 1 - i), 4096, undefined);
    view.close();
    for (let i = 0; i < 8 * RECORDS; i += 2048) {
      space.logTruncated(regionId(3), i, i + 2047, 8 * MIB);
    }
    await space.idle();
    expect(await bytesOnDisk()).toBeLessThan(8 * MIB);
  }, 30_000);

  test('waits while a view is open, and ends with the store', async () => {
    await each(userKey, RECORDS, value);
    const view = engine.snapshot();
    await each(userKey, RECORDS, undefined);
    space.measured(REGION, 0);
    await new Promise((resolve) => realClock().setTimer(200, () => resolve(undefined), 'test'));
    expect(await bytesOnDisk()).toBeGreaterThan(20 * MIB);
    await space.stop();
    view.close();
  });
});

test('a compaction changes nothing that is read, and waits for snapshots', async () => {
  await each(userKey, 3, () => utf8('v'));
  const snapshot = engine.snapshot();
  await each(userKey, 1, undefined);
  expect([await engine.compact(REGION), await engine.get(userKey(0), snapshot)]).toEqual([false, utf8('v')]);
  snapshot.close();
  expect([await engine.compact(REGION), await engine.compact({ start: REGION.end, end: REGION.start })]).toEqual([
    true,
    true,
  ]);
  expect((await engine.scan({ range: REGION, limit: 10 })).entries.map(([key]) => key)).toEqual([1, 2].map(userKey));
});
