import { describe, expect, test } from 'vitest';
import { fromUtf8, utf8 } from '../../../src/base/bytes.ts';
import { FULL_RANGE, type KeyRange } from '../../../src/base/key-range.ts';
import type { Clock } from '../../../src/env/clock.ts';
import { createRng } from '../../../src/env/rng.ts';
import { type LoadLimits, LoadWatch, SAMPLES_MIN } from '../../../src/region/split/load-watch.ts';

const LIMITS: LoadLimits = { loadSplitQps: 100, loadSplitFlowBytes: 0, loadSplitDetectMs: 3_000 };

/** Looks once a second while `second` says what is asked for; the first key that is named, and when. */
function watch(
  second: (watch: LoadWatch, n: number) => void,
  limits: Partial<LoadLimits> = {},
  range: KeyRange = FULL_RANGE,
): { readonly key: string; readonly atMs: number } | undefined {
  const load = new LoadWatch({ ...LIMITS, ...limits }, createRng(7));
  load.look(0, range);
  for (let n = 1; n <= 20; n++) {
    second(load, n);
    const key = load.look(n * 1_000, range);
    if (key !== undefined) {
      return { key: fromUtf8(key), atMs: n * 1_000 };
    }
  }
  return undefined;
}

const keyOf = (i: number): Uint8Array => utf8(`k${String(i).padStart(3, '0')}`);
const spread = (count: number) => (load: LoadWatch) => {
  for (let i = 0; i < count; i++) {
    load.noteKey(keyOf(Math.floor((i * 1000) / count)));
  }
};

describe('LoadWatch', () => {
  test('names a hot key also below the limits, and forgets it when the load spreads', () => {
    const load = new LoadWatch(LIMITS, createRng(7));
    for (let n = 0; n < 10; n++) {
      for (let i = 0; i < 10; i++) {
        load.noteKey(keyOf(i < 8 ? 500 : i));
      }
      load.look(n * 1_000, FULL_RANGE);
    }
    expect(load.hotKey).toEqual(keyOf(500));
    spread(50)(load);
    expect(load.hotKey).toBeUndefined();
  });

  test('forgets a hot key when the region changes, because the key may now be in another', () => {
    const load = new LoadWatch(LIMITS, createRng(7));
    for (let i = 0; i < 100; i++) {
      load.noteKey(keyOf(500));
    }
    expect(load.hotKey).toEqual(keyOf(500));
    load.reset();
    expect(load.hotKey).toBeUndefined();
  });

  test('names a key near the middle of the load once it was high for long enough', () => {
    const found = watch(spread(400));
    expect(found?.atMs).toBe(3_000);
    expect(Number(found?.key.slice(1).padEnd(3, '0'))).toBeGreaterThan(350);
    expect(Number(found?.key.slice(1).padEnd(3, '0'))).toBeLessThan(650);
  });

  test.each([
    [1, 200, 5_000],
    [1, 20, undefined],
    [200, 0, 5_000],
  ])('%i transactions a second with %i keys make a report urgent at %s ms', (perSecond, keys, atMs) => {
    let urgentAtMs: number | undefined;
    const second = (load: LoadWatch, n: number): void => {
      urgentAtMs ??= load.isReportUrgent((n - 1) * 1_000) ? (n - 1) * 1_000 : undefined;
      for (let i = 0; i < perSecond; i++) {
        load.watchTransactions({ monoMs: () => 0 } as Clock).note(keys, [keyOf(0), keyOf(999)]);
        spread(keys)(load);
      }
    };
    watch(second, { loadSplitDetectMs: 10_000 });
    expect(urgentAtMs).toBe(atMs);
  });

  test('halves the load, not the keys', () => {
    const found = watch((load) => {
      for (let i = 0; i < 400; i++) {
        load.noteKey(keyOf(i % 4 === 0 ? i : 900 + (i % 100)));
      }
    });
    expect(found?.key).toMatch(/^k9[1-6]/);
  });

  test('leaves a region alone that stays at the limit, or pauses in between', () => {
    expect(watch(spread(100))).toBeUndefined();
    expect(watch((load, n) => spread(n % 3 === 0 ? 50 : 400)(load))).toBeUndefined();
  });

  test('does nothing for a single hot key: no split would help', () => {
    expect(
      watch((load) => {
        for (let i = 0; i < 400; i++) {
          load.noteKey(keyOf(i % 10 === 0 ? i : 500));
        }
      }),
    ).toBeUndefined();
  });

  test('does not cut what is scanned as a whole', () => {
    const scans = (end: (i: number) => Uint8Array) =>
      watch((load) => {
        for (let i = 0; i < 400; i++) {
          load.noteScan([{ key: keyOf(i) }, { key: end(i) }], 0);
        }
      });
    expect(scans(() => utf8('z'))).toBeUndefined();
    expect(scans((i) => keyOf(i + 2))).toBeDefined();
  });

  const rowKey = (prefix: string, i: number): Uint8Array => utf8(prefix + String(i).padStart(6, '0'));
  const appends = (prefixes: readonly string[], step: number) => (load: LoadWatch, n: number) => {
    for (let i = 0; i < 400; i++) {
      prefixes.forEach((prefix) => load.noteKey(rowKey(prefix, 500_000 + step * (n * 400 + i))));
    }
  };

  test('splits between two streams of appends, and never inside one', () => {
    expect(watch(appends(['a'], 1))).toBeUndefined();
    expect(watch(appends(['a'], -1))).toBeUndefined();
    expect(watch(appends(['a', 'b'], 1))?.key[0]).toBe('b');
    expect(watch(appends(['a', 'b'], -1))?.key[0]).toBe('a');
  });

  test('splits for repeated long scans, but not for one pass', () => {
    const rows = (from: number) => Array.from({ length: 4096 }, (_, i) => ({ key: rowKey('r', from + i) }));
    expect(watch((load) => load.noteScan(rows(0), 0))?.key).toBe('r002048');
    expect(watch((load) => load.noteScan(rows(0).toReversed(), 0))?.key).toBe('r002048');
    expect(watch((load, n) => rows(n * 4096).forEach((row) => load.noteScan([row], 0)))).toBeUndefined();
  });

  test('weighs keys by their bytes', () => {
    const limits = { loadSplitQps: 10_000, loadSplitFlowBytes: 1_000_000 };
    const large = (keys: readonly number[]) => (load: LoadWatch) => {
      for (let round = 0; round < 4; round++) {
        spread(100)(load);
        keys.forEach((i) => load.noteKey(keyOf(i), 500_000));
      }
    };
    expect(watch(large([998, 999]), limits)?.key).toBe('k999');
    expect(watch(large([500]), limits)).toBeUndefined();
  });

  test('counts bytes as well; 0 switches a limit off', () => {
    const large = (load: LoadWatch): void => {
      spread(60)(load);
      load.noteBytes(5_000_000, [keyOf(1), keyOf(999)]);
    };
    expect(watch(large)).toBeUndefined();
    expect(watch(large, { loadSplitFlowBytes: 1_000_000 })).toBeDefined();
    expect(watch(large, { loadSplitQps: 0, loadSplitFlowBytes: 1_000_000 })).toBeDefined();
    expect(watch(spread(400), { loadSplitQps: 0 })).toBeUndefined();
  });

  test('names only keys inside the region, never its first one, and needs enough of them', () => {
    const range = { start: keyOf(0), end: keyOf(500) };
    const found = watch(spread(400), {}, range);
    expect(Number(found?.key.slice(1))).toBeLessThan(400);
    expect(watch(spread(400), {}, { start: keyOf(999), end: utf8('') })).toBeUndefined();
    const load = new LoadWatch({ ...LIMITS, loadSplitQps: 1, loadSplitDetectMs: 0 }, createRng(1));
    load.look(0, FULL_RANGE);
    for (let i = 0; i < SAMPLES_MIN - 1; i++) {
      load.noteKey(keyOf(i));
    }
    expect(load.look(1_000, FULL_RANGE)).toBeUndefined();
  });

  test('forgets everything when the region changed', () => {
    const load = new LoadWatch(LIMITS, createRng(7));
    load.look(0, FULL_RANGE);
    for (let n = 1; n <= 5; n++) {
      spread(400)(load);
      load.reset();
      expect(load.look(n * 1_000, FULL_RANGE)).toBeUndefined();
    }
  });
});

test.each<[string, (load: LoadWatch, n: number) => void]>([
  ['as appends do', (load, n) => load.noteKey(keyOf(n))],
  ['on the key k500', (load, n) => load.noteKey(keyOf(n % 10 === 0 ? n : 500))],
  ['its scans overlap', (load, n) => load.noteScan([{ key: keyOf(n % 5) }, { key: keyOf(900) }], 0)],
])('a load that no key divides is explained while it lasts: %s', (reason, request) => {
  const load = new LoadWatch(LIMITS, createRng(7));
  load.look(0, FULL_RANGE);
  Array.from({ length: 900 }, (_, n) => request(load, n));
  expect([load.look(3_000, FULL_RANGE), load.obstacle]).toEqual([undefined, expect.stringContaining(reason)]);
  expect([load.look(4_000, FULL_RANGE), load.obstacle]).toEqual([undefined, undefined]);
});
