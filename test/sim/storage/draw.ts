/** Draws the storage layer of a history. Its limits are small, so that segments and value files come and go all the time. */
import type { Rng } from '../../../src/env/rng.ts';
import type { StorageConfig } from './level-machine.ts';

export function drawStorage(rng: Rng): StorageConfig {
  return {
    limits: {
      segmentBytes: rng.pick([1, 2_048, 4_096, 16_384]),
      zerosAheadBytes: rng.pick([512, 2_048]),
      segmentsMax: rng.pick([1, 2, 4]),
      placesMax: rng.pick([8, 1_000]),
      sparesMax: rng.pick([0, 1, 3]),
      quietMs: rng.pick([300, 1_000, 10_000]),
      quietPlacesMax: rng.pick([2, 1_000]),
      retireStepKeys: rng.pick([2, 5, 1_000]),
      leadBytesMax: rng.pick([200, 1_000_000, 1_000_000]),
      largeValueBytes: rng.pick([1, 60, 60, 150]),
      valueFileBytes: rng.pick([200, 800, 4_000]),
      patrolRestMs: rng.pick([20, 100, 400]),
      rewriteStepBytes: rng.pick([1, 300, 10_000]),
    },
    cacheBytes: rng.pick([2_000, 16_000, 200_000]),
    delays: { log: [0, rng.pick([0, 0, 2, 10])], database: [0, rng.pick([0, 2, 10, 40])] },
  };
}
