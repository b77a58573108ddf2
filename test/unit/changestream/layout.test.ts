/** Where a watch of the past begins, whatever of that past is left. */
import { describe, expect, test } from 'vitest';
import { utf8 } from '../../../src/base/bytes.ts';
import { rangeContains } from '../../../src/base/key-range.ts';
import { type HistoryAccess, type KnownPart, nameOf } from '../../../src/changestream/history.ts';
import {
  captureAll,
  findBeginning,
  type Known,
  type LayoutContext,
  recordAll,
} from '../../../src/changestream/layout.ts';
import { RawWatch } from '../../../src/changestream/watch.ts';
import { ManualClock } from '../../support/manual-clock.ts';
import { nextOf } from '../../support/raw-watch.ts';

const part = (start: string, end: string, openTs: bigint, parents: readonly KnownPart[] = []): KnownPart => ({
  start: utf8(start),
  end: utf8(end),
  openTs,
  parents,
  regionId: 1,
  bytes: 0,
  endTs: undefined,
  forgottenTs: undefined,
});

const everything = (access: Partial<HistoryAccess>): LayoutContext => ({
  access: access as HistoryAccess,
  range: { start: utf8(''), end: utf8('') },
  terms: { keepsPrevious: false, retentionMs: 1, forMs: 1 },
  signal: undefined,
});

const holding = (parts: readonly KnownPart[], key: Uint8Array) =>
  parts.find((one) => rangeContains(one, key)) as KnownPart;

/** What a watch of all keys begins with if these parts are kept, of which the last ones are being written. */
async function begin(kept: readonly KnownPart[], written: number, ts: bigint | undefined, known?: Known) {
  const context = everything({
    parts: async () => ({ type: 'parts', parts: kept, end: utf8(''), lagMs: 0 }),
    capture: async (key) => ({ type: 'captured', part: holding(kept.slice(-written), key), ts: 100n }),
  });
  const found = await findBeginning(context, ts === undefined ? { type: 'earliest' } : { type: 'time', ts }, known);
  return found === 'gap'
    ? found
    : {
        reached: found.reached.map((one) => `${nameOf(one)} after ${one.after.ts}`).sort(),
        expected: found.waiting.map((one) => `${nameOf(one)} behind ${one.parents.map(nameOf).join()}`),
      };
}

const whole = part('', '', 10n);
const low = part('', 'm', 20n, [whole]);
const high = part('m', '', 20n, [whole]);
const merged = part('', '', 30n, [low, high]);

describe('a watch of the past begins', () => {
  test('with the oldest part, which leads to the others', async () => {
    expect(await begin([whole, low, high, merged], 1, undefined)).toEqual({ reached: ['/10 after 10'], expected: [] });
  });

  test('with the parts of a split whose parent is gone', async () => {
    const reached = ['/20 after 20', 'm/20 after 20'];
    expect(await begin([low, high], 2, undefined)).toEqual({ reached, expected: [] });
  });

  test('with what is left of the parents of a merge, and expects the merged part behind that', async () => {
    const expected = ['/30 behind m/20'];
    expect(await begin([high, merged], 1, undefined)).toEqual({ reached: ['m/20 after 20'], expected });
  });

  test('at a moment, in the part that was written then', async () => {
    const reached = ['/20 after 25', 'm/20 after 25'];
    expect(await begin([whole, low, high, merged], 1, 25n)).toEqual({ reached, expected: [] });
  });

  test('now, if the moment has not come yet', async () => {
    expect(await begin([whole], 1, 200n)).toEqual({ reached: ['/10 after 100'], expected: [] });
  });

  test('not at a moment at which a region was not recorded that has merged since', async () => {
    const half = part('', '', 30n, [low]);
    expect(await begin([whole, low, half], 1, 25n)).toBe('gap');
  });

  test('behind what a child has forgotten before its parent did', async () => {
    const reached = ['/20 after 20', 'm/20 after 24'];
    expect(await begin([whole, low, { ...high, forgottenTs: 24n }], 2, undefined)).toEqual({ reached, expected: [] });
  });

  test('behind a pause in the recording of some keys, although a neighbour still names what came before', async () => {
    const ended = { ...whole, endTs: 20n };
    const reached = ['/20 after 20', 'm/40 after 40'];
    expect(await begin([ended, low, part('m', '', 40n)], 2, undefined)).toEqual({ reached, expected: [] });
    const joined = [ended, { ...low, endTs: 40n }, part('', '', 40n, [low])];
    expect(await begin(joined, 1, undefined)).toEqual({ reached: ['/20 after 20'], expected: [] });
  });

  test('from a shortened position, although its regions began to record one after the other', async () => {
    const parts = [part('', 'm', 10n), part('m', '', 20n)];
    expect(await begin(parts, 2, 10n, { reached: [], recordedTs: 20n })).toMatchObject({ reached: { length: 2 } });
    expect(await begin(parts, 2, 10n, { reached: [], recordedTs: 19n })).toBe('gap');
  });
});

test('neighbours that merge and split again between two questions are not taken with their own child', async () => {
  const again = [part('', 'm', 40n, [merged]), part('m', '', 40n, [merged])];
  let asked = 0;
  const capture: HistoryAccess['capture'] = async (key) => {
    const found = holding(asked++ === 0 ? [low, high] : again, key);
    return { type: 'captured', part: found, ts: found.openTs + 1n };
  };
  expect((await captureAll(everything({ capture }))).map(nameOf)).toEqual(['/40', 'm/40']);
});

describe('many regions', () => {
  const border = (i: number): string => (i % 256 === 0 ? '' : String(1000 + i));

  /** Behind so many questions, region `at` merges with the next, and may split from it again. */
  function changing(questions: number, at: number, splitsAgain: boolean) {
    const first = Array.from({ length: 256 }, (_, i) => part(border(i), border(i + 1), 10n));
    const fresh = splitsAgain
      ? [at, at + 1].map((i) => part(border(i), border(i + 1), 40n))
      : [part(border(at), border(at + 2), 30n)];
    const second = first.toSpliced(at, 2, ...fresh);
    const asked = { all: 0, now: 0, most: 0 };
    const context = everything({
      regionEnd: async (key) => holding(first, key).end,
      capture: async (key) => {
        asked.most = Math.max(asked.most, ++asked.now);
        const found = await Promise.resolve(holding(asked.all++ < questions ? first : second, key));
        asked.now--;
        return { type: 'captured', part: found, ts: found.openTs + 1n };
      },
    });
    return { context, asked, layouts: [first, second].map((parts) => parts.map(nameOf)) };
  }

  test('are asked side by side, and once', async () => {
    const { context, asked } = changing(Infinity, 0, false);
    context.access.renew = async (key, terms) => (await context.access.capture(key, terms)).part;
    await recordAll(context);
    expect(asked).toEqual({ all: 256, now: 0, most: 64 });
  });

  test('are troubled seldom by a watch, and not at once, while their history is kept longer', async () => {
    const wide = (key: Uint8Array): KnownPart => {
      const id = Number(Buffer.from(key).toString() || 1_000);
      return { ...part('', id === 3_999 ? '' : String(id + 1), 10n), start: key, regionId: 4 * id };
    };
    const [retentions, waits] = [new Set<number>(), new Set<number>()];
    const { access, range } = everything({
      clock: new ManualClock(),
      regionEnd: async (key) => wide(key).end,
      capture: async (key, { retentionMs }) => {
        retentions.add(retentionMs);
        return { type: 'captured', part: wide(key), ts: 11n };
      },
      page: (_part, _after, waitMs) => new Promise<never>(() => void waits.add(waitMs)),
    });
    const watch = new RawWatch({ access, range, start: { type: 'now' }, keepsPrevious: false, signal: undefined });
    await watch.ready;
    watch.close();
    expect([...retentions]).toEqual([40 * 60_000]);
    expect(waits.size).toBeGreaterThan(100);
    expect(Math.min(...waits)).toBeGreaterThan(150_000);
  });

  test.each([63, 99, 100, 101])('are found as they stood at one time, whenever region %i changes', async (at) => {
    for (const questions of [64, 128, 192, 256]) {
      for (const splitsAgain of [false, true]) {
        const { context, layouts } = changing(questions, at, splitsAgain);
        expect(layouts).toContainEqual((await captureAll(context)).map(nameOf));
      }
    }
  });
});

test('a watch does not go on in a merged part of whose keys some had ceased to be recorded', async () => {
  const half = part('', '', 30n, [low]);
  const closing = { endTs: 30n, parents: [low], children: [half] };
  let captures = 0;
  const { access, range } = everything({
    clock: new ManualClock(),
    regionEnd: async (key) => holding([low, high], key).end,
    capture: async (key) =>
      ++captures > 2
        ? { type: 'captured', part: half, ts: 31n }
        : { type: 'captured', part: holding([low, high], key), ts: 21n },
    page: async (asked) => {
      expect(asked.openTs).toBe(20n);
      // The answer that would tell the gap is late.
      return nameOf(asked) === nameOf(high)
        ? new Promise<never>(() => {})
        : { type: 'changes', changes: [], closing, throughTs: 30n, watermarkTs: 30n };
    },
    parts: async () => ({ type: 'parts', parts: [{ ...low, endTs: 30n }, half], end: utf8(''), lagMs: 0 }),
    checkUnchanged: async () => ({ type: 'checked', isUnchanged: false, end: utf8('') }),
    retryMs: () => undefined,
    error: (kind) => new Error(kind),
  });
  const watch = new RawWatch({ access, range, start: { type: 'now' }, keepsPrevious: false, signal: undefined });
  await expect(nextOf(watch)).rejects.toThrow('gap');
});
