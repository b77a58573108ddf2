/** Draws a history of a task group from a seed: its size, its settings, and what strikes when. */
import { createRng } from '../../../src/env/rng.ts';
import type { GroupSettings } from '../../../src/taskgroup/settings.ts';
import type { AnyCase } from '../run-result.ts';

export type GroupProfile = 'group' | 'group-large';

export const TASKS_MAX = 20;

/** `ambush` strikes the next task that takes a certain step of the protocol; `zombie` evicts one that cannot hear of it. */
const FAULTS = [
  'join',
  'leave',
  'crash',
  'pause',
  'zombie',
  'ambush',
  'cut',
  'flaky',
  'slow',
  'replay',
  'lose',
  'jump',
] as const;

export interface GroupAction {
  readonly atMs: number;
  readonly kind: (typeof FAULTS)[number] | 'write' | 'split' | 'merge' | 'stall-link';
  /** Decides whom it strikes, and for how long. */
  readonly seed: number;
}

export interface GroupCase extends AnyCase {
  readonly config: {
    readonly world: 'group';
    readonly stores: number;
    readonly tasks: number;
    readonly partitions: number;
    readonly settings: Partial<GroupSettings>;
  };
  readonly schedule: readonly GroupAction[];
}

export function drawGroupCase(profile: GroupProfile, seed: number): GroupCase {
  const rng = createRng(seed).fork(profile);
  const isLarge = profile === 'group-large';
  // Races need few tasks and partitions, and the cost of a history grows with the product of both.
  const upTo = (usual: number, most: number): number => rng.below(1 + (isLarge || rng.chance(0.15) ? most : usual));
  const tasks = 1 + upTo(3, TASKS_MAX - 1);
  const partitions = isLarge ? Math.min(2_000, 50 + rng.below(2_200)) : rng.chance(0.01) ? 0 : 1 + upTo(9, 49);
  const faults = ['join' as const, ...FAULTS.filter(() => rng.chance(0.6))];
  // Actions crowd round a few moments, so that they meet each other's rebalances.
  const moments = Array.from({ length: 4 }, () => rng.below(7_000));
  const some = (count: number, kinds: readonly GroupAction['kind'][]): GroupAction[] =>
    Array.from({ length: count }, () => ({
      atMs: rng.pick(moments) + rng.below(rng.pick([30, 300, 3_000])),
      kind: rng.pick(kinds),
      seed: rng.u32(),
    }));
  const schedule = [
    ...some(3 + rng.below(9), faults),
    ...some(rng.below(isLarge ? 100 : 12), ['split', 'merge']),
    ...some(isLarge ? 500 : 20, ['write']),
  ];
  const settings: Partial<GroupSettings> = {
    sessionTimeoutMs: 2_000,
    heartbeatMs: 1_000,
    answerTimeoutMs: rng.pick([3_000, 30_000]),
    // Mostly beyond the end of the history: an eviction would mend an offer that the protocol has forgotten.
    shareStuckMs: rng.chance(0.15) ? 3_000 : 600_000,
    finishedRetentionMs: rng.pick([0, 2_000, 600_000]),
    balance: rng.chance(0.85) ? 'active' : 'onChild',
    onMembershipLoss: rng.chance(0.8) ? 'stop' : 'continue',
    load: rng.chance(0.85) ? 'partitions' : 'bytes',
  };
  schedule.push(...some(rng.chance(0.5) ? 0 : 1 + rng.below(4), ['stall-link']));
  return {
    seed,
    profile,
    config: { world: 'group', stores: 0, tasks, partitions, settings },
    schedule: schedule.sort((a, b) => a.atMs - b.atMs),
  };
}
