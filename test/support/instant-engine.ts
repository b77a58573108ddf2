/** A memory engine that answers in a microtask, for tests in which the disk takes no time. */
import { MemoryDisk } from '../sim/memory/crash-model.ts';
import { createMemoryEngineFactory } from '../sim/memory/memory-engine.ts';
import type { Clock } from '../../src/env/clock.ts';
import type { Engine, WriteBatch } from '../../src/env/engine.ts';
import { createRng } from '../../src/env/rng.ts';
import { stub } from './stubs.ts';

export function instantEngine(): Promise<Engine> {
  const clock = stub<Clock>({
    monoMs: () => 0,
    defer: (fn: () => void) => queueMicrotask(fn),
    setTimer: (_: number, fn: () => void) => queueMicrotask(fn),
  });
  const disk = new MemoryDisk(createRng(1), { readDelayMs: [0, 0], writeDelayMs: [0, 0] });
  return createMemoryEngineFactory(disk, clock).open({ path: 'db', createIfMissing: true });
}

export async function inBatch<T>(engine: Engine, fill: (batch: WriteBatch) => T): Promise<T> {
  const batch = engine.createBatch();
  const result = fill(batch);
  await engine.write(batch);
  return result;
}
