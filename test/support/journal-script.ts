/** Batches as a store writes them, the same for the same number, and what an engine must hold behind them. */
import { toHex, utf8 } from '../../src/base/bytes.ts';
import { logIndex, regionId } from '../../src/base/ids.ts';
import { createLevelEngineFactory, dataKey, raftLogKey, raftStateKey } from '../../src/engine/index.ts';
import type { Engine } from '../../src/env/engine.ts';
import { createRng } from '../../src/env/rng.ts';

/** Hold the numbers of the last append and of the last other batch. */
export const LAST_APPEND: Uint8Array = raftStateKey(regionId(9));
export const LAST_OTHER: Uint8Array = utf8('last');

export interface Step {
  readonly kind: 'append' | 'yields' | 'ordered';
  readonly operations: readonly (readonly [Uint8Array, Uint8Array | undefined])[];
}

/** Its files come and go after a few batches. */
export async function openBusyEngine(path: string): Promise<Engine> {
  const factory = createLevelEngineFactory({ segmentBytes: 1024, valueFileBytes: 40_000, patrolRestMs: 2 });
  const engine = await factory.open({ path, createIfMissing: true });
  await engine.raiseFormat?.();
  return engine;
}

export function stepOf(number: number): Step {
  const rng = createRng(number);
  const below = (bound: number): number => Math.floor(rng.float() * bound);
  const value = (bytes: number): Uint8Array => Buffer.alloc(bytes, `${number}.${below(100)} `);
  const region = regionId(1 + below(3));
  const raftKey = (): Uint8Array => (below(8) === 0 ? raftStateKey(region) : raftLogKey(region, logIndex(below(60))));
  const some = (make: () => Step['operations'][0]): Step['operations'] => Array.from({ length: 1 + below(4) }, make);
  const chance = below(20);
  if (chance < 13) {
    return { kind: 'append', operations: [...some(() => [raftKey(), value(below(400))]), [LAST_APPEND, value(12)]] };
  }
  const data = some(() => [
    dataKey(Uint8Array.of(below(40))),
    [undefined, value(12), value(3990 + below(20)), value(9000)][below(4)],
  ]);
  const raft = chance < 18 ? [] : some(() => [raftKey(), below(4) === 0 ? value(20) : undefined]);
  return { kind: raft.length === 0 ? 'yields' : 'ordered', operations: [...data, ...raft, [LAST_OTHER, value(12)]] };
}

export function writeStep(engine: Engine, { kind, operations }: Step): Promise<void> {
  const batch = engine.createBatch();
  operations.forEach(([key, value]) => (value === undefined ? batch.del(key) : batch.put(key, value)));
  return engine.write(batch, kind === 'yields' ? kind : 'ordered');
}

/** @param model values as text, by their keys in hex */
export function applyStep(model: Map<string, string>, { operations }: Step): void {
  operations.forEach(([key, value]) =>
    value === undefined ? model.delete(toHex(key)) : model.set(toHex(key), Buffer.from(value).toString()),
  );
}
