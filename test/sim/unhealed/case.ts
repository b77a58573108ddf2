/** Draws the cases of the profile `unhealed`. */
import { createRng, type Rng } from '../../../src/env/rng.ts';
import type { SimCase } from '../case.ts';
import { type Action, drawAction, type FaultKind } from '../nemesis/faults.ts';
import { drawConfig, drawFaults, type Spec } from '../profiles/real-pd.ts';

const SPEC: Spec = {
  weights: {
    crash: 3,
    'set-replicas': 3,
    'set-rule': 2,
    label: 1,
    'drain-store': 1,
    'remove-peer': 2,
    split: 4,
    merge: 3,
    move: 2,
    transfer: 1,
    learner: 1,
    cancel: 1,
  },
  meanActionMs: [150, 900],
  stores: [4, 5, 5, 6, 7],
  always: ['crash', 'split'],
  clients: [1],
  thinkMs: [15, 50],
  regionsMax: [5, 7],
};

/** Requests are most dangerous right after a death, before PD or a leader has noticed it. */
const REACTIONS: readonly FaultKind[] = [
  'set-replicas',
  'set-rule',
  'remove-peer',
  'remove-peer',
  'split',
  'merge',
  'merge',
];
const REACTION_MS = 2_000;

function withReactions(schedule: readonly Action[], durationMs: number, rng: Rng): Action[] {
  const reactions = schedule
    .filter(({ kind }) => kind === 'crash')
    .flatMap(({ atMs }) =>
      REACTIONS.filter(() => rng.chance(0.6)).map((kind) => drawAction(kind, atMs + rng.below(REACTION_MS), rng)),
    );
  return [...schedule, ...reactions].filter(({ atMs }) => atMs < durationMs).sort((x, y) => x.atMs - y.atMs);
}

export function drawUnhealedCase(seed: number): SimCase {
  const rng = createRng(seed).fork('case-unhealed');
  const config = {
    ...drawConfig(SPEC, rng.fork('config')),
    durationMs: 8_000,
    levelAtMs: 0,
    splitKeys: 0,
    // A few writes are then enough for a dead replica to hold up a merge.
    mergeMaxLogGap: 2,
    automaticMerge: rng.chance(0.5),
    probesStores: rng.chance(0.5),
    storeDownMs: rng.pick([6_000, 15_000]),
    // With the default settings, leaders call a replica down only after PD has replaced it.
    peerDownMs: rng.pick([8_000, 600_000, 600_000]),
  };
  const schedule = withReactions(
    drawFaults(SPEC, config, rng.fork('nemesis')),
    config.durationMs,
    rng.fork('reactions'),
  );
  // Regions without rules have their own checker, which a single rule would hide for the rest of the history.
  const hasRules = seed % 16 < 8;
  return {
    seed,
    profile: 'unhealed',
    config,
    schedule: schedule.filter(({ kind }) => hasRules || kind !== 'set-rule'),
  };
}
