/** Properties look at the same cases in every run, so that a change is what makes one fail; a failure names its seed. */
import * as fc from 'fast-check';
import { lookAt, propertySeed } from './replay.ts';

const seed = propertySeed(20_476);

fc.configureGlobal(seed === undefined ? {} : { seed });
fc.installGlobalPlugin(() => ({
  onAllRunsComplete(result: fc.RunDetails<unknown>) {
    if (result.failed) {
      lookAt({ seed: result.seed });
    }
  },
}));
