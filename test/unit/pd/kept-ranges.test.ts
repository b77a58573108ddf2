/** Kept ranges: which merges they stop, and how PD stores them. */
import { describe, expect, test } from 'vitest';
import { fromUtf8 } from '../../../src/base/bytes.ts';
import { isoTime } from '../../../src/base/iso-time.ts';
import { FULL_RANGE, type KeyRange } from '../../../src/base/key-range.ts';
import { KEPT_RANGES_MAX } from '../../../src/pd/cluster/kept-ranges.ts';
import { PAUSE_MAX_MS } from '../../../src/pd/cluster/pauses.ts';
import type { RegionInfo } from '../../../src/pd/cluster/region-info.ts';
import type { LeaderContext } from '../../../src/pd/leader-context.ts';
import type { PdNode } from '../../../src/pd/pd-node.ts';
import { firstRefusal, mayJoin, mergeChecks } from '../../../src/pd/schedule/checker/merge-checks.ts';
import {
  type KeepRequest,
  keepRange,
  listKeptRanges,
  releaseRange,
} from '../../../src/pd/documents/kept-range-manager.ts';
import { planRange } from '../../../src/pd/schedule/range-merge.ts';
import { type PdCommand, PdState } from '../../../src/pd/state/pd-state.ts';
import { numbered } from '../../support/stubs.ts';
import { Machine } from './machine.ts';
import { keyAt, MergingWorld, type Shape } from './merging-world.ts';
import { key, makeRegion, R, refusedWith, S } from './world.ts';

const ADA = { actor: 'ada', reason: 'the sale' };
const HOUR_MS = 3_600_000;
const span = (from: number, to: number): KeyRange => ({ start: key(keyAt(from)), end: key(keyAt(to)) });

/** Small regions that would all merge. Region n holds the keys from position n - 1 to position n. */
function keeping(shapes: readonly Shape[] = numbered(6, () => [100, [1, 2, 3]])) {
  const world = new MergingWorld(shapes);
  const { placement, time: clock } = world;
  const state = new PdState();
  const node = {
    env: { clock },
    log: { state },
    placement,
    auditor: { change: async (command: PdCommand) => state.apply(command, []) },
    act: (change: (subject: unknown) => unknown) => change(placement),
  } as unknown as LeaderContext;
  return {
    world,
    placement,
    node,
    keep: (name: string, range: KeyRange, forMs: number = HOUR_MS) => keepRange(node, { name, range, forMs }, ADA),
    info: (id: number) => placement.cluster.tree.get(R(id)) as RegionInfo,
    /** Lets the merge checker work, and returns the positions of the boundaries that remain. */
    settle: (): number[] => {
      numbered(20, () => world.step(1_000));
      return [...placement.cluster.tree.scan(FULL_RANGE, 99)]
        .slice(1)
        .map(({ region }) => Number(fromUtf8(region.range.start)));
    },
  };
}

describe('a kept range', () => {
  test.each([
    [span(2, 4), [2, 3, 4]],
    [span(0, 2), [1, 2]],
    [span(4, 0), [4, 5]],
    [{ start: key(`${keyAt(2)}x`), end: key(`${keyAt(3)}x`) }, [3]],
  ])('keeps the boundaries inside it and at its ends, until it expires (%#)', async (range, left) => {
    const { world, keep, settle, node } = keeping();
    await keep('sale', range);
    expect(settle()).toEqual(left);
    world.advance(HOUR_MS);
    expect([settle(), listKeptRanges(node)]).toEqual([[], []]);
  });

  test('is not ended or shortened by another one that overlaps it', async () => {
    const { keep, settle, node } = keeping();
    await keep('sale', span(2, 3));
    await keep('load', span(1, 4), 60_000);
    expect(settle()).toEqual([1, 2, 3, 4]);
    expect([await releaseRange(node, 'load', ADA), await releaseRange(node, 'load', ADA)]).toEqual([true, false]);
    expect(settle()).toEqual([2, 3]);
  });

  test('stops requested merges, runs and affinities, and explains why', async () => {
    const { world, placement, keep, info } = keeping();
    await keep('short', span(2, 3), 1_000);
    await keep('sale', span(2, 3));
    const until = isoTime(Math.floor(world.time.wallMs()) + HOUR_MS);
    const refusal = {
      code: 'BoundaryKept',
      message: `ada keeps the boundary at ${keyAt(2)} until ${until}: the sale`,
      hint: expect.stringContaining('region release sale'),
    };
    expect(placement.mergeRegions(R(2), R(3))).toMatchObject({ refusal });
    expect(placement.mergeRegions(R(3), R(2))).toMatchObject({ refusal });
    expect(placement.explainRegion(R(3))?.find(({ name }) => name === 'merge-into-2')).toMatchObject({ refusal });
    const context = placement.coordinator.mergeContext();
    expect([mayJoin(context, info(2), info(1)), mayJoin(context, info(2), info(3))]).toEqual([true, false]);
    const affinity = { ...context, affinitySizeMaxBytes: 1e9 };
    expect(firstRefusal(mergeChecks(affinity, R(2), R(3), true))).toMatchObject(refusal);
    expect(planRange(affinity, FULL_RANGE).kept).toMatchObject([
      { reason: refusal },
      { reason: { code: 'BoundaryKept' } },
    ]);
  });

  test('lets splits and moves run', async () => {
    const { placement, keep } = keeping();
    await keep('all', FULL_RANGE);
    expect(placement.splitRegion(R(2), [key(`${keyAt(1)}x`)]).type).toBe('ok');
    expect(placement.transferLeader(R(3), S(2)).type).toBe('ok');
  });

  test('cancels a merge across it that is still aligning, and no other', async () => {
    const { placement, keep } = keeping(numbered(4, (i) => [100, i % 2 === 0 ? [1, 2, 3] : [4, 5, 6]]));
    expect([placement.mergeRegions(R(1), R(2)).type, placement.mergeRegions(R(3), R(4)).type]).toEqual(['ok', 'ok']);
    await keep('sale', span(0, 1));
    expect(new Set(placement.controller.running().map(({ regionId }) => regionId))).toEqual(new Set([3, 4]));
  });

  test.each<Partial<KeepRequest>>([
    { name: '' },
    { name: '-x' },
    { name: 'x'.repeat(65) },
    { range: span(3, 2) },
    { range: { start: new Uint8Array(8_193), end: key('') } },
    { forMs: 0 },
    { forMs: PAUSE_MAX_MS + 1 },
  ])('is refused if the request is invalid (%#)', async (wrong) => {
    const request = { name: 'sale', range: FULL_RANGE, forMs: PAUSE_MAX_MS, ...wrong };
    expect(refusedWith(await keepRange(keeping().node, request, ADA))).toBe('InvalidArgument');
  });

  test('is refused at the limit, which counts neither a renewal nor ranges that have ended', async () => {
    const { world, keep, node } = keeping();
    await Promise.all(numbered(KEPT_RANGES_MAX, (i) => keep(`r${i}`, FULL_RANGE, 1_000)));
    expect(refusedWith(await keep('more', FULL_RANGE))).toBe('TooManyKeptRanges');
    expect((await keep('r0', FULL_RANGE)).type).toBe('ok');
    world.advance(1_000);
    expect((await keep('more', FULL_RANGE)).type).toBe('ok');
    expect(node.log.state.keptRanges.map(({ name }) => name)).toEqual(['more', 'r0']);
  });
});

test('PD stores kept ranges, audits them, and enforces them after a crash', async () => {
  const machine = new Machine();
  const node = await machine.bootstrapped();
  const request = { name: 'sale', range: span(1, 2), forMs: HOUR_MS };
  await machine.settle(keepRange(node, request, ADA));
  const [left, right] = [
    makeRegion({ id: 2, end: keyAt(1), on: ['1'] }),
    makeRegion({ id: 3, start: keyAt(1), on: ['1'] }),
  ];
  const restart = (): Promise<PdNode> => {
    machine.crash();
    return machine.start();
  };
  const second = await restart();
  expect(listKeptRanges(second)).toMatchObject([{ name: 'sale', ...ADA }]);
  expect(second.placement.cluster.claims.keptReason(left, right)?.code).toBe('BoundaryKept');
  await machine.settle(releaseRange(second, 'sale', { actor: 'bob', reason: 'done' }));
  const third = await restart();
  expect(third.placement.cluster.claims.keptReason(left, right)).toBeUndefined();
  expect(third.audit.entries.filter(({ type }) => type === 'range-kept')).toMatchObject([
    ADA,
    { actor: 'bob', reason: 'done' },
  ]);
});
