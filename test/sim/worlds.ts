/** Maps each profile of the simulator to the world that draws and runs its cases. */
import { drawCase, PROFILES, type ProfileName, type SimCase } from './case.ts';
import { drawFeaturesCase } from './features/case.ts';
import { runFeatures } from './features/world.ts';
import { drawFullCase, FULL_PROFILES, type FullCase, type FullProfile, withLargeRegion } from './full-case.ts';
import { runFull } from './full-world.ts';
import { drawGroupCase, GROUP_PROFILES, type GroupCase, type GroupProfile } from './group/case.ts';
import { runGroup } from './group/history.ts';
import { runLite } from './lite-world.ts';
import { withStalls } from './nemesis/stalled-links.ts';
import { drawPdCase, PD_PROFILES, type PdCase, type PdProfile } from './pd-case.ts';
import { runPd } from './pd-world.ts';
import { drawPlacementCase } from './placement-case.ts';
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

export type AnyProfile = ProfileName | PdProfile | GroupProfile | FullCase['profile'];
export type WorldCase = SimCase | FullCase | PdCase | GroupCase;

export const ALL_PROFILES: readonly AnyProfile[] = [
  ...PROFILES,
  ...FULL_PROFILES,
  ...PD_PROFILES,
  ...GROUP_PROFILES,
  'transactions',
  'locks',
  'backup',
  'archive',
  'lost-writes',
  'observers',
  'conflicts',
  'features',
  'swarm',
  'unhealed',
];

const isFull = (profile: string): profile is FullProfile => (FULL_PROFILES as readonly string[]).includes(profile);
const isPd = (profile: string): profile is PdProfile => (PD_PROFILES as readonly string[]).includes(profile);
const isGroup = (profile: string): profile is GroupProfile => (GROUP_PROFILES as readonly string[]).includes(profile);
const isGroupCase = (simCase: WorldCase): simCase is GroupCase => simCase.config.world === 'group';
export const isFullCase = (simCase: WorldCase): simCase is FullCase => simCase.config.world === 'full';
export const isPdCase = (simCase: WorldCase): simCase is PdCase => simCase.config.world === 'pd';

/** Task groups have no links between stores, and draw the stalls of their own connections. */
export const draw = (profile: Exclude<AnyProfile, 'sweep'>, seed: number): WorldCase =>
  isGroup(profile) ? drawOwn(profile, seed) : withStalls(drawOwn(profile, seed));

const drawOwn = (profile: Exclude<AnyProfile, 'sweep'>, seed: number): WorldCase =>
  profile === 'transactions' ||
  profile === 'locks' ||
  profile === 'backup' ||
  profile === 'archive' ||
  profile === 'lost-writes' ||
  profile === 'observers' ||
  profile === 'conflicts' ||
  profile === 'features' ||
  profile === 'unhealed' ||
  profile === 'swarm'
    ? {
        transactions: drawTxnCase,
        locks: drawLockCase,
        backup: drawBackupCase,
        archive: drawArchiveCase,
        'lost-writes': drawLostWritesCase,
        observers: drawObserversCase,
        conflicts: drawConflictsCase,
        features: drawFeaturesCase,
        swarm: drawSwarmCase,
        unhealed: drawUnhealedCase,
      }[profile](seed)
    : isGroup(profile)
      ? drawGroupCase(profile, seed)
      : isPd(profile)
        ? profile === 'placement'
          ? drawPlacementCase(seed)
          : drawPdCase(seed, profile)
        : isFull(profile)
          ? withLargeRegion(drawFullCase(profile, seed))
          : drawCase(profile, seed);

export function runCase(simCase: WorldCase, options: { readonly trace?: boolean } = {}): Promise<RunResult> {
  if (isGroupCase(simCase)) {
    return runGroup(simCase, options);
  }
  if (isPdCase(simCase)) {
    return runPd(simCase, options);
  }
  if (isFullCase(simCase)) {
    const { profile } = simCase;
    const run = isFull(profile)
      ? runFull
      : {
          transactions: runTransactions,
          locks: runLocks,
          backup: runBackups,
          archive: runArchives,
          'lost-writes': runLostWrites,
          observers: runObservers,
          conflicts: runConflicts,
          features: runFeatures,
          swarm: runSwarm,
          unhealed: runUnhealed,
        }[profile];
    return run(simCase, options);
  }
  return runLite(simCase, options);
}
