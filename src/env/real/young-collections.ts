/** How V8 collects young objects in a store, where thousands of regions each keep a few for a moment. */
import { availableParallelism } from 'node:os';
import { setFlagsFromString } from 'node:v8';

/** On no more cores, threads that help to collect take more from other work than they save. */
const FEW_CORES = 2;

export function tuneYoungCollections(): void {
  // V8 would take such objects for long-lived and make them old at once; dead, they would keep young ones alive.
  setFlagsFromString('--no-allocation-site-pretenuring');
  if (availableParallelism() <= FEW_CORES) {
    setFlagsFromString('--no-parallel-scavenge');
  }
}
