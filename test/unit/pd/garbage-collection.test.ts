import { describe, expect, test } from 'vitest';
import { EMPTY_BYTES, fromUtf8 } from '../../../src/base/bytes.ts';
import { term } from '../../../src/base/ids.ts';
import { DeadlineExceededError } from '../../../src/client/core/errors.ts';
import { sleep } from '../../../src/env/clock.ts';
import { SILENT_LOGGER } from '../../../src/env/log.ts';
import type { StoreHeartbeat } from '../../../src/meta/heartbeat.ts';
import type { Peer } from '../../../src/meta/region.ts';
import { tsMs } from '../../../src/meta/timestamp.ts';
import { DEFAULT_TRANSACTIONS_CONFIG } from '../../../src/pd/defaults.ts';
import type { PdNode } from '../../../src/pd/pd-node.ts';
import { NO_FIGURES } from '../../../src/server/store-heartbeats.ts';
import { Collector } from '../../../src/server/txn/collector.ts';
import { Machine } from './machine.ts';
import { S, key, makeRegion } from './world.ts';

const { historyMs } = DEFAULT_TRANSACTIONS_CONFIG;

const beatOf = (id: number): StoreHeartbeat => ({
  ...NO_FIGURES,
  storeId: S(id),
  startTimeSeconds: 1,
  isStopping: false,
});

function reportRegion(node: PdNode, isVersioned: boolean): void {
  const region = makeRegion({ id: 2, on: ['1'] });
  node.onRegionHeartbeat({
    region,
    leader: region.peers[0] as Peer,
    term: term(6),
    downPeers: [],
    pendingPeers: [],
    approximateSizeBytes: 1,
    approximateKeys: 1,
    bytesWritten: 0,
    keysWritten: 0,
    bytesRead: 0,
    keysRead: 0,
    merging: false,
    intervalStartSeconds: 0,
    intervalEndSeconds: 1,
    ...(isVersioned && { versionedFor: 'transaction' }),
  });
}

describe("PD's safe points", () => {
  test('walks are ordered only while a region is versioned, and another store steps in for a silent one', async () => {
    const machine = new Machine();
    const node = await machine.bootstrapped();
    const orderFor = (id: number) => machine.settle(node.walks.orderFor(beatOf(id)));
    reportRegion(node, false);
    expect([await orderFor(1), node.safePoints.gcSafePoint]).toEqual([undefined, 0n]);
    reportRegion(node, true);
    expect(await orderFor(2)).toBeUndefined();
    const first = await orderFor(1);
    expect(first).toEqual({ safePoint: node.safePoints.gcSafePoint, outcomeSafePoint: 0n });
    expect(tsMs(node.timestamps.latest) - tsMs(node.safePoints.gcSafePoint)).toBe(node.timestamps.readers.marginMs);
    expect(await orderFor(1)).toBeUndefined();
    await machine.settle(sleep(machine.clock, historyMs / 2, 'test'));
    expect((await orderFor(2))?.safePoint).toBeGreaterThan(first?.safePoint ?? 0n);
  });

  test('another store walks after an incomplete walk', async () => {
    const machine = new Machine();
    const node = await machine.bootstrapped();
    const walks = async (id: number) => (await machine.settle(node.walks.orderFor(beatOf(id)))) !== undefined;
    reportRegion(node, true);
    expect(await walks(1)).toBe(true);
    await machine.settle(sleep(machine.clock, historyMs / 4 + 1, 'test'));
    expect([await walks(1), await walks(2)]).toEqual([false, true]);
  });

  test('the safe point passes neither the present nor a service, until the service expires', async () => {
    const machine = new Machine();
    const { safePoints, timestamps } = await machine.bootstrapped();
    await machine.settle(safePoints.updateServiceSafePoint('newer', 100, 30n));
    const [older, advanced] = await machine.settle(
      Promise.all([safePoints.updateServiceSafePoint('older', 1, 20n), safePoints.advanceGcSafePoint(25n)]),
    );
    expect([older?.serviceId, advanced]).toEqual(['older', 20n]);
    await machine.settle(sleep(machine.clock, 3_000, 'test'));
    expect(await machine.settle(safePoints.advanceGcSafePoint(40n))).toBe(30n);
    expect(await machine.settle(safePoints.updateServiceSafePoint('late', 100, 29n))).toMatchObject({ safePoint: 30n });
    await machine.settle(safePoints.updateServiceSafePoint('newer', 0, 0n));
    expect(await machine.settle(safePoints.advanceGcSafePoint(2n ** 63n))).toBeLessThanOrEqual(timestamps.latest);
  });

  test('the outcome safe point stays below the safe point and survives a crash', async () => {
    const machine = new Machine();
    const node = await machine.bootstrapped();
    const finish = async (safePoint: bigint): Promise<bigint> => {
      await machine.settle(node.safePoints.advanceOutcomeSafePoint(safePoint));
      return node.safePoints.outcomeSafePoint;
    };
    await machine.settle(node.safePoints.advanceGcSafePoint(50n));
    expect([await finish(40n), await finish(30n), await finish(51n)]).toEqual([40n, 40n, 40n]);
    machine.crash();
    expect((await machine.start()).safePoints.outcomeSafePoint).toBe(40n);
  });
});

describe('a walk', () => {
  /** Walks regions that answer with these ranges, by the key that they are asked for. Any other region does not answer. */
  async function walk(answers: Readonly<Record<string, readonly [string, string]>>) {
    const asked: string[] = [];
    const finished: (bigint | string)[] = [];
    await new Collector({
      log: SILENT_LOGGER,
      pd: {
        finishCollection: async ({ safePoint, skipped }) =>
          void finished.push(skipped ? `skipped ${fromUtf8(skipped.key)}` : safePoint),
      },
      regions: {
        collect: async (at) => {
          asked.push(fromUtf8(at));
          const range = answers[fromUtf8(at)];
          if (range === undefined) {
            throw new Error('no leader');
          }
          return { type: 'versioning-state', range: { start: key(range[0]), end: key(range[1]) }, isVersioned: true };
        },
        leaderOf: async () => 1,
        endOf: async (at) => (fromUtf8(at) < 't' ? key('t') : EMPTY_BYTES),
      },
    }).walk({ safePoint: 7n, outcomeSafePoint: 3n });
    return { asked, finished };
  }

  test('continues where each answer ends, also after a merge', async () => {
    expect(await walk({ '': ['', 'f'], f: ['', 'm'], m: ['m', ''] })).toEqual({
      asked: ['', 'f', 'm'],
      finished: [7n],
    });
  });

  test.each([
    ['in-flight', [false, true], false],
    ['routing', [false], true],
  ])('after a timeout in the phase %s, sends the quick requests %j', async (phase, expected, isSkipped) => {
    const asked: boolean[] = [];
    const skips: boolean[] = [];
    await new Collector({
      log: SILENT_LOGGER,
      pd: { finishCollection: async ({ skipped }) => void skips.push(skipped !== undefined) },
      regions: {
        collect: async (_, { isQuick = false }) => {
          asked.push(isQuick);
          if (!isQuick) {
            throw new DeadlineExceededError('too slow', { details: { phase } });
          }
          return { type: 'versioning-state', range: { start: EMPTY_BYTES, end: EMPTY_BYTES }, isVersioned: true };
        },
        leaderOf: async () => 1,
        endOf: async () => EMPTY_BYTES,
      },
    }).walk({ safePoint: 7n, outcomeSafePoint: 3n });
    expect([asked, skips]).toEqual([expected, [isSkipped]]);
  });

  test('asks one region of each store at a time', async () => {
    const asked: number[] = [];
    void new Collector({
      log: SILENT_LOGGER,
      pd: { finishCollection: async () => {} },
      regions: {
        collect: ([at = 0]) => new Promise(() => void asked.push(at)),
        endOf: async ([at = 0]) => (at < 5 ? Uint8Array.of(at + 1) : EMPTY_BYTES),
        leaderOf: async ([at = 0]) => at >> 1,
      },
    }).walk({ safePoint: 7n, outcomeSafePoint: 3n });
    await new Promise((resolve) => setImmediate(resolve));
    expect(asked).toEqual([0, 2, 4]);
  });

  test('passes a region that does not answer for its key, and is then not reported as complete', async () => {
    const skipped = { asked: ['', 'f', 't'], finished: ['skipped f'] };
    expect(await walk({ '': ['', 'f'], t: ['t', ''] })).toEqual(skipped);
    expect(await walk({ '': ['', 'f'], f: ['g', 't'], t: ['t', ''] })).toEqual(skipped);
  });
});
