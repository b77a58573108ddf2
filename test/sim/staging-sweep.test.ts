/** The receiver of a snapshot fails at each write of the real storage layer, while its garbage collector runs without a pause. */
import { describe, expect, test } from 'vitest';
import { utf8 } from '../../src/base/bytes.ts';
import { seal } from '../../src/engine/checksum.ts';
import { dataKey } from '../../src/engine/keyspace.ts';
import { regionStates, stagingAreas } from '../../src/storage/region-records.ts';
import { bySoak } from '../support/depth.ts';
import type { StorageConfig } from './storage/level-machine.ts';
import { checkAtRest, start } from './sweep-run.ts';
import { SWEEP_SCENARIOS } from './sweep-scenarios.ts';

const STORAGE: StorageConfig = {
  limits: { largeValueBytes: 1, valueFileBytes: 200, patrolRestMs: 2, segmentBytes: 16_384, zerosAheadBytes: 512 },
  cacheBytes: 2_000,
  delays: { log: [0, 1], database: [0, 2] },
};
const WRITES_MAX = 200;

describe.each(SWEEP_SCENARIOS.filter(({ name }) => name.includes('snapshot')))('$name', (scenario) => {
  const receiver = scenario.stores;

  /** Returns whether the receiver made so many writes. */
  async function failAt(write: number, fault: 'kill' | 'power-loss' | 'no-space'): Promise<boolean> {
    const { cluster, invariants } = await start(scenario, 11, STORAGE);
    let left = write;
    cluster.mayStop.add(receiver);
    cluster.machine(receiver).disk.takeWriteFault = () => {
      if (--left === 0 && fault !== 'no-space') {
        cluster.scheduler.at(0, () => cluster.crash(receiver, fault));
      }
      return left === 0 && fault === 'no-space' ? fault : undefined;
    };
    scenario.act(cluster);
    await cluster.advance(scenario.windowMs);
    const hasFailed = left <= 0;
    left = -1;
    await cluster.advance(100);
    expect(cluster.isUp(receiver)).toBe(!hasFailed);
    if (hasFailed) {
      await cluster.restart(receiver);
    }
    await cluster.until('the installation', () => scenario.isDone(cluster));
    await checkAtRest(scenario, cluster, invariants);
    expect(await cluster.run(stagingAreas(cluster.machine(receiver).engine!))).toEqual([]);
    expect([await cluster.valueOn(receiver, 'z'), cluster.failStops]).toEqual(['4', []]);
    return hasFailed;
  }

  test.each(['kill', 'power-loss', 'no-space'] as const)('is installed whole after %s', async (fault) => {
    let write = 1;
    while (write < WRITES_MAX && (await failAt(write, fault))) {
      write += bySoak(7, 1);
    }
    expect([write > 8, write < WRITES_MAX]).toEqual([true, true]);
  });

  test('stops its receiver if a bit of a staged value flips', async () => {
    const { cluster } = await start(scenario, 11, STORAGE);
    const { engine, storage } = cluster.machine(receiver);
    const { id } = cluster.regionOf('z')!;
    cluster.failpoints.set(`${receiver}!snapshot::before-install`, { type: 'pause' });
    scenario.act(cluster);
    await cluster.until('the accepted snapshot', () => regionStates.read(engine!, id)?.state === 'applying');
    const key = dataKey(utf8('z'));
    storage!.flipBitIn(seal(key, cluster.machine(1).engine!.getSync(key)!));
    cluster.failpoints.clear();
    await cluster.advance(scenario.windowMs);
    expect([cluster.isUp(receiver), cluster.failStops]).toEqual([
      false,
      [expect.stringContaining('installing snapshots')],
    ]);
    expect(await cluster.valueOn(1, 'z')).toBe('4');
  });
});
