/** The mirror of the regions and the history of their traffic, against a key space that changes under them. */
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { sumOf } from '../../../src/base/sum.ts';
import { utf8 } from '../../../src/base/bytes.ts';
import { isBeforeEnd } from '../../../src/base/key-range.ts';
import type { RegionDetails } from '../../../src/client/admin/admin-wire.ts';
import { refusedError } from '../../../src/client/core/errors.ts';
import { END_OF_KEYS, type RegionRow } from '../../../src/dashboard/model.ts';
import { HeatHistory, SAMPLE_MS } from '../../../src/dashboard/observe/heat-history.ts';
import { RegionMirror, type RegionSource } from '../../../src/dashboard/observe/region-mirror.ts';
import { regionRow } from '../../../src/dashboard/observe/rows.ts';

const KEYS = 1e9;
const key = (n = 0): Uint8Array => utf8(n === 0 ? '' : String(n).padStart(9, '0'));

class KeySpace implements RegionSource {
  readonly #starts: { id: number; at: number }[];
  #lastId = 0;
  #all: RegionDetails[] | undefined;
  regionsRead = 0;

  constructor(count: number) {
    this.#starts = Array.from({ length: count }, (_, i) => ({
      id: ++this.#lastId,
      at: Math.floor((i * KEYS) / count),
    }));
  }

  get all(): RegionDetails[] {
    this.#all ??= this.#starts.map(({ id, at }, i) => {
      const range = { start: key(at), end: key(this.#starts[i + 1]?.at) };
      const known: Partial<RegionDetails> = {
        id,
        range,
        peers: [],
        downPeers: [],
        merging: false,
        pinned: false,
        bytesReadPerSecond: 0,
        bytesWrittenPerSecond: 0,
      };
      return known as RegionDetails;
    });
    return this.#all;
  }

  /** @returns the regions that events would name */
  change(isSplit: boolean, place: number): number[] {
    this.#all = undefined;
    const i = place % (this.#starts.length - 1);
    const [left, right] = this.#starts.slice(i, i + 2) as [{ id: number; at: number }, { id: number; at: number }];
    if (isSplit && right.at - left.at > 1) {
      this.#starts.splice(i, 1, { id: ++this.#lastId, at: left.at }, { id: left.id, at: (left.at + right.at) >>> 1 });
      return [left.id, this.#lastId];
    }
    this.#starts.splice(i, 2, { id: right.id, at: left.at });
    return [left.id, right.id];
  }

  regions: RegionSource['regions'] = (options) => {
    const { start = key(), limit = 0 } = options ?? {};
    const rest = this.all.slice(this.all.findIndex(({ range }) => isBeforeEnd(start as Uint8Array, range.end)));
    this.regionsRead += Math.min(limit, rest.length);
    return Promise.resolve({ regions: rest.slice(0, limit), holes: [], more: rest.length > limit });
  };

  region: RegionSource['region'] = (id) => {
    const i = this.all.findIndex((one) => one.id === id);
    const region = this.all[i];
    return region === undefined
      ? Promise.reject(
          refusedError({ code: 'RegionNotFound', message: 'no such region', hint: '', details: new Map() }),
        )
      : Promise.resolve({ region, previous: this.all[i - 1], next: this.all[i + 1] });
  };
}

const shape = (rows: Iterable<RegionRow>): string =>
  [...rows]
    .map(({ id, start, end }) => `${start} ${end} ${id}`)
    .toSorted()
    .join('\n');

describe('the mirror of the regions', () => {
  test('and a page that applies its changes are right after every look', () => {
    const changes = fc.array(fc.tuple(fc.boolean(), fc.integer({ min: 250, max: 262 })), {
      maxLength: 24,
      size: 'max',
    });
    return fc.assert(
      fc.property(fc.array(changes, { maxLength: 5 }), async (looks) => {
        const space = new KeySpace(600);
        const mirror = new RegionMirror(space);
        const page = new Map<number, RegionRow>();
        for (const look of [[], ...looks]) {
          await mirror.refresh(look.flatMap((change) => space.change(...change)));
          const { put, gone } = mirror.rows.takeChanges();
          gone.forEach((id) => page.delete(id));
          put.forEach((row) => page.set(row.id, row));
          const wanted = shape(space.all.map(regionRow));
          expect([shape(mirror.ordered), shape(page.values())]).toEqual([wanted, wanted]);
        }
      }),
      { numRuns: 15 },
    );
  }, 60_000);

  test('shows a merge among 10,000 at the next look, having read a few hundred', async () => {
    const space = new KeySpace(10_000);
    const mirror = new RegionMirror(space);
    for (let look = 0; look < 5; look++) {
      await mirror.refresh([]);
    }
    expect(mirror.rows.takeChanges().put).toHaveLength(10_000);
    space.regionsRead = 0;
    await mirror.refresh(space.change(false, 7_000));
    expect(mirror.rows.takeChanges()).toMatchObject({ put: [{ id: 7_002 }], gone: [7_001] });
    expect(space.regionsRead).toBeLessThan(300);
  }, 60_000);
});

describe('the history of the traffic', () => {
  const ALL = { start: '', end: END_OF_KEYS, sinceUnixMs: 0, rowsMax: 16 };
  const loaded = (loads: readonly number[]): RegionRow[] =>
    new KeySpace(loads.length).all.map((region, i) => ({ ...regionRow(region), written: loads[i] as number }));

  test('keeps its sum however the regions are cut later', async () => {
    const loads = fc.array(fc.nat(1e6), { minLength: 1, maxLength: 300, size: 'max' });
    await fc.assert(
      fc.property(loads, loads, (before, after) => {
        const history = new HeatHistory();
        history.sample(loaded(before), 0);
        const [column] = history.map(loaded(after), ALL).columns;
        // Each row is rounded.
        expect(Math.abs(sumOf(column?.written ?? [], Number) - sumOf(before, Number))).toBeLessThanOrEqual(
          ALL.rowsMax / 2,
        );
      }),
      { numRuns: 30 },
    );
  });

  test('keeps one hot region among thousands apart', () => {
    const regions = loaded(Array.from({ length: 3_000 }, (_, i) => (i === 1_234 ? 50_000 : 1)));
    const history = new HeatHistory();
    history.sample(regions, 0);
    const around = { start: regions[1_233]?.start ?? '', end: regions[1_235]?.end ?? '' };
    expect(history.map(regions, { ...ALL, ...around }).columns[0]?.written).toEqual([1, 50_000, 1]);
  });

  test('shows a day as averages and the last minutes as they were', () => {
    const [quiet, busy] = [loaded([0]), loaded([200])];
    const history = new HeatHistory();
    const endMs = 25 * 3_600_000;
    for (let nowMs = 0; nowMs <= endMs; nowMs += SAMPLE_MS) {
      history.sample((nowMs / SAMPLE_MS) % 2 === 0 ? quiet : busy, nowMs);
    }
    const since = (sinceUnixMs: number): number[] =>
      history.map(busy, { ...ALL, sinceUnixMs }).columns.flatMap(({ written }) => written);
    expect(since(0)).toEqual(new Array(180).fill(100));
    expect(since(endMs - 3 * SAMPLE_MS)).toEqual([200, 0, 200, 0]);
  }, 60_000);
});
