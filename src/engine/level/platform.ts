/**
 * Everything that the engine takes from outside, apart from LevelDB (`native.ts`). The simulator runs the same engine on
 * a platform of its own.
 */
import type { Clock } from '../../env/clock.ts';
import type { FileSystem } from '../../env/files.ts';
import { backgroundClock } from '../../env/real/real-clock.ts';
import { REAL_FILES } from '../../env/real/real-files.ts';
import { randomSeed } from '../../env/real/real-rng.ts';
import { BlockingReads, diskBlocksRead } from '../../env/real/blocking-reads.ts';

export interface Platform {
  readonly files: FileSystem;
  readonly clock: Clock;
  /** Without it, every get goes to the thread pool. */
  readonly blockingGets?: BlockingReads;
  readonly diskBlocksRead?: () => number | undefined;
  /** 32 bits that a client cannot guess. */
  readonly newSalt: () => number;
}

export const realPlatform = (): Platform => ({
  files: REAL_FILES,
  clock: backgroundClock(),
  blockingGets: new BlockingReads(),
  diskBlocksRead,
  newSalt: () => randomSeed() % 2 ** 32,
});
