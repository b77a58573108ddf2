/** Crashes, pauses, wrong clocks, and steps of a store that are held back. */
import { FAILPOINT_NAMES } from '../../../src/env/failpoint-names.ts';
import type { WallShape } from '../sim-clock.ts';
import type { Action } from './faults.ts';
import { pick } from './host.ts';
import type { Nemesis } from './nemesis.ts';

const HELD_APPLIES = [
  'apply::before-write',
  'apply::before-split',
  'apply::before-prepare-merge',
  'apply::before-commit-merge',
  'apply::before-rollback-merge',
  'apply::before-change-peer',
  'apply::before-compact-log',
] as const;

/** Rates of monotonic clocks that leases must bear: 0.95 to 1.05. */
export const boundedRate = (draw: number): number => 0.95 + (draw % 1001) / 10_000;
/** Rates beyond anything promised: 0.3 to 2. */
const wildRate = (draw: number): number => 0.3 + (draw % 1701) / 1_000;

function wallShape(b: number, c: number): WallShape {
  const heightMs = (b % 120_000) - 60_000;
  const periodMs = 20 + (c % 2_000);
  const shapes: readonly WallShape[] = [
    { type: 'drift', perSecondMs: heightMs / 600 },
    { type: 'sawtooth', heightMs, periodMs },
    { type: 'strobe', heightMs, periodMs },
    { type: 'strobe', heightMs: heightMs / 1_000, periodMs },
  ];
  return pick(shapes, b >>> 8) ?? { type: 'true' };
}

/** Returns false if the action is of another kind. */
export function actOnMachine(nemesis: Nemesis, action: Action): boolean {
  const { cluster, config } = nemesis;
  const { kind, a, b, c, forMs } = action;
  const machine = pick([...cluster.machines.values()], a)!;
  const store = machine.id;
  const victim = pick(nemesis.processes(), b);
  const say = (text: string, lane = store): void => nemesis.say(action, text, lane);
  const hold = (text: string, names: readonly string[]): true => {
    say(`store ${store} holds ${text} back`);
    for (const key of names.map((name) => `${store}!${name}`)) {
      cluster.failpoints.set(key, { type: 'pause' });
      nemesis.later(forMs, () => cluster.failpoints.delete(key));
    }
    return true;
  };
  // A suspension that neither clock of the machine shows is beyond what leases promise (src/raft/lease.ts).
  const hidesSuspension =
    kind === 'suspend' ? machine.wall.type !== 'true' : kind.startsWith('wall-') && machine.clock.isSuspended;
  if (hidesSuspension && !config.isClockUnsafe) {
    nemesis.count(`${kind}:not-now`);
    return true;
  }
  switch (kind) {
    case 'crash':
      if (victim !== undefined) {
        say(`store ${victim} crashes (${c % 2 === 0 ? 'killed' : 'power'})`, victim);
        nemesis.crash(victim, c % 2 === 0 ? 'kill' : 'power-loss');
        nemesis.later(forMs, () => nemesis.reboot(victim));
      }
      return true;
    case 'crash-point':
      if (victim !== undefined) {
        const key = `${victim}!${pick(FAILPOINT_NAMES, c)}`;
        say(`store ${victim} will die at ${pick(FAILPOINT_NAMES, c)}`, victim);
        cluster.failpoints.set(key, { type: 'crash' });
        nemesis.later(forMs + 500, () => {
          cluster.failpoints.delete(key);
          nemesis.reboot(victim);
        });
      }
      return true;
    case 'crash-all':
      say('all stores lose power', 0);
      for (const id of nemesis.processes()) {
        nemesis.crash(id, 'power-loss');
        nemesis.later(forMs * (0.1 + ((id * 7919) % 10) / 20), () => nemesis.reboot(id));
      }
      return true;
    case 'stall':
      say(`store ${store} stalls`);
      machine.clock.stall(forMs);
      return true;
    case 'suspend':
      say(`store ${store} is suspended as a virtual machine`);
      machine.clock.suspend(forMs);
      return true;
    case 'clock-rate':
    case 'clock-wild':
      machine.rate = kind === 'clock-rate' ? boundedRate(b) : wildRate(b);
      say(`the clock of store ${store} runs at ${machine.rate}`);
      machine.clock.setRate(machine.rate);
      return true;
    case 'wall-jump':
      say(`the wall clock of store ${store} jumps`);
      cluster.jumpWall(store, c % 3 === 0 ? (b % 600) - 300 : (b % 600_000) - 300_000);
      return true;
    case 'wall-shape': {
      const setShape = (shape: WallShape): void => machine.clock.setWallShape((machine.wall = shape));
      setShape(wallShape(b, c));
      say(`the wall clock of store ${store}: ${machine.wall.type}`);
      nemesis.later(forMs, () => setShape({ type: 'true' }));
      return true;
    }
    case 'hold-apply':
      return hold(pick(HELD_APPLIES, c)!, [pick(HELD_APPLIES, c)!]);
    case 'starve-apply':
      return hold('every apply', HELD_APPLIES);
    case 'hold-merge':
      return hold('CommitMerge', ['merge::before-commit']);
    case 'hold-install':
      return hold('a snapshot', ['snapshot::before-install']);
    default:
      return false;
  }
}
