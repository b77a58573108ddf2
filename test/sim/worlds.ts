/** Maps each profile of the simulator to the functions that draw and run its cases. */
import type { SimCase } from './case.ts';
import { drawFeaturesCase } from './features/case.ts';
import { runFeatures } from './features/world.ts';
import { runFull } from './full-world.ts';
import { drawGroupCase, type GroupCase } from './group/case.ts';
import { runGroup } from './group/history.ts';
import { runLite } from './lite-world.ts';
import { withStalls } from './nemesis/stalled-links.ts';
import { drawPdCase, type PdCase } from './pd-case.ts';
import { runPd } from './pd-world.ts';
import { drawPlacementCase } from './placement-case.ts';
import { drawFullCase, withLargeRegion } from './profiles/real-pd.ts';
import { drawCase, SCRIPTED_PROFILES } from './profiles/scripted-pd.ts';
import type { RunResult } from './run-result.ts';
import { drawSwarmCase } from './swarm/case.ts';
import { runSwarm } from './swarm/world.ts';
import { drawArchiveCase, runArchives } from './transactions/archives.ts';
import { drawBackupCase, runBackups } from './transactions/backups.ts';
import { drawTxnCase } from './transactions/case.ts';
import { drawConflictsCase, runConflicts } from './transactions/conflicts.ts';
import { drawLockCase, runLocks } from './transactions/locks.ts';
import { drawLostWritesCase, runLostWrites } from './transactions/lost-writes.ts';
import { drawObserversCase, runObservers } from './transactions/observers.ts';
import { runTransactions } from './transactions/world.ts';
import { drawUnhealedCase } from './unhealed/case.ts';
import { runUnhealed } from './unhealed/world.ts';
import type { RunOptions } from './world.ts';

export type WorldCase = SimCase | PdCase | GroupCase;

/** Declared with methods, so that each profile can take the type of case that it draws. */
interface Profile {
  draw(seed: number): WorldCase;
  run(simCase: WorldCase, options: RunOptions): Promise<RunResult>;
}

const each = <Name extends string>(names: readonly Name[], profileOf: (name: Name) => Profile) =>
  Object.fromEntries(names.map((name) => [name, profileOf(name)]));

const PROFILES: Readonly<Record<string, Profile>> = {
  ...each(SCRIPTED_PROFILES, (name) => ({ draw: (seed) => drawCase(name, seed), run: runLite })),
  ...each(['full', 'full-maintenance', 'full-history', 'full-large'], (name) => ({
    draw: (seed) => withLargeRegion(drawFullCase(name, seed)),
    run: runFull,
  })),
  transactions: { draw: drawTxnCase, run: runTransactions },
  locks: { draw: drawLockCase, run: runLocks },
  backup: { draw: drawBackupCase, run: runBackups },
  archive: { draw: drawArchiveCase, run: runArchives },
  'lost-writes': { draw: drawLostWritesCase, run: runLostWrites },
  observers: { draw: drawObserversCase, run: runObservers },
  conflicts: { draw: drawConflictsCase, run: runConflicts },
  features: { draw: drawFeaturesCase, run: runFeatures },
  swarm: { draw: drawSwarmCase, run: runSwarm },
  unhealed: { draw: drawUnhealedCase, run: runUnhealed },
  ...each(['pd', 'pd-members', 'pd-rules'], (name) => ({ draw: (seed) => drawPdCase(seed, name), run: runPd })),
  placement: { draw: drawPlacementCase, run: runPd },
  ...each(['group', 'group-large'], (name) => ({ draw: (seed) => drawGroupCase(name, seed), run: runGroup })),
};

/** A seed of `sweep` names an operation and one fault instead of a case. */
export const ALL_PROFILES: readonly string[] = [...Object.keys(PROFILES), 'sweep'];

export function draw(profile: string, seed: number): WorldCase {
  const drawn = PROFILES[profile]!.draw(seed);
  // Task groups have no links between stores, and draw the stalls of their own connections.
  return drawn.config.world === 'group' ? drawn : withStalls(drawn);
}

export const runCase = (simCase: WorldCase, options: RunOptions = {}): Promise<RunResult> =>
  PROFILES[simCase.profile]!.run(simCase, options);
