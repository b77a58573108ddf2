/** How long writes that nobody waits for are kept back. */
import { expect, test } from 'vitest';
import { EngineWriteBatch } from '../../../src/engine/write-batch.ts';
import type { Engine } from '../../../src/env/engine.ts';
import { NO_FAILPOINTS } from '../../../src/env/failpoints.ts';
import { CROWD_WAITS_MAX, CROWD_WRITES, LAZY_WRITE_MS, StoreWriter } from '../../../src/store/writer.ts';
import { ManualClock } from '../../support/manual-clock.ts';

function setUp() {
  const clock = new ManualClock();
  const engine = { createBatch: () => new EngineWriteBatch(), write: () => Promise.resolve() } as unknown as Engine;
  const writer = new StoreWriter({
    engine,
    clock,
    failpoints: NO_FAILPOINTS,
    isStopped: () => false,
    run: (done) => done(),
    onFailure: (error) => expect.unreachable(String(error)),
  });
  /** @returns how long so many writes have waited */
  async function waitOf(writes: number, meanwhile: () => void = () => {}): Promise<number[]> {
    const fromMs = clock.monoMs();
    const waits: number[] = [];
    for (let i = 0; i < writes; i++) {
      writer.writeLazily(
        () => {},
        () => waits.push(clock.monoMs() - fromMs),
      );
    }
    meanwhile();
    for (let steps = 0; steps < 100 && clock.pendingCount > 0; steps++) {
      await clock.step();
    }
    expect(waits).toHaveLength(writes);
    return [...new Set(waits)];
  }
  return { writer, waitOf };
}

test('a crowd waits longer than a few, unless one of it is in a hurry', async () => {
  const { writer, waitOf } = setUp();
  expect(await waitOf(CROWD_WRITES - 1)).toEqual([LAZY_WRITE_MS]);
  expect(await waitOf(CROWD_WRITES, () => writer.hurry())).toEqual([LAZY_WRITE_MS]);
  expect(await waitOf(CROWD_WRITES)).toEqual([CROWD_WAITS_MAX * LAZY_WRITE_MS]);
});
