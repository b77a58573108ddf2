/** Disks that are slow, hang or fail, and disks that lose their data or flip bits while the regions can afford that. */
import type { StoreMachine } from '../cluster.ts';
import type { Action } from './faults.ts';
import { pick } from './host.ts';
import type { Nemesis } from './nemesis.ts';

const FLIPS_MAX = 3;

/** Each of these gets a machine whose store is up. */
const FAULTS = {
  'disk-slow'(nemesis: Nemesis, action: Action, { id, disk }: StoreMachine): void {
    nemesis.say(action, `the disk of store ${id} is slow`, id);
    disk.setBehavior({ writeDelayMs: [20, 20 + (action.b % 400)] });
    nemesis.later(action.forMs, () => disk.setBehavior({ writeDelayMs: nemesis.config.writeDelayMs }));
  },

  'disk-slow-reads'(nemesis: Nemesis, action: Action, { id, disk }: StoreMachine): void {
    nemesis.say(action, `store ${id} reads slowly`, id);
    disk.setBehavior({ readDelayMs: [1, 5 + (action.b % 200)] });
    nemesis.later(action.forMs, () => disk.setBehavior({ readDelayMs: [0.02, 0.2] }));
  },

  'disk-stalls'(nemesis: Nemesis, action: Action, { id, disk }: StoreMachine): void {
    const [stallMs, pauseMs] = [50 + (action.b % 300), 50 + (action.c % 500)];
    let isOver = false;
    const turn = (isStalled: boolean): void => {
      if (!isOver || !isStalled) {
        disk.setBehavior({ writeDelayMs: isStalled ? [stallMs, stallMs + 1] : nemesis.config.writeDelayMs });
      }
      if (!isOver) {
        const name = { node: 0, kind: 'disk-stall' };
        nemesis.cluster.scheduler.at(isStalled ? stallMs : pauseMs, () => turn(!isStalled), name);
      }
    };
    nemesis.say(action, `the disk of store ${id} stalls now and then`, id);
    turn(true);
    nemesis.later(action.forMs, () => {
      isOver = true;
      turn(false);
    });
  },

  /** The write neither succeeds nor fails. Only a restart ends it. */
  'disk-stuck'(nemesis: Nemesis, action: Action, { id, disk }: StoreMachine): void {
    nemesis.say(action, `a write of store ${id} hangs forever`, id);
    disk.failNextWrite('stuck');
    nemesis.later(action.forMs + 300, () => {
      disk.clearFaults();
      nemesis.crash(id, action.c % 2 === 0 ? 'kill' : 'power-loss');
      nemesis.reboot(id);
    });
  },

  'disk-error'(nemesis: Nemesis, action: Action, { id, disk }: StoreMachine): void {
    nemesis.say(action, `a write of store ${id} fails`, id);
    nemesis.cluster.mayStop.add(id);
    disk.failNextWrite(pick(['write-error', 'sync-error', 'no-space'] as const, action.c)!);
    nemesis.later(action.forMs + 300, () => {
      // With the real PD the fault keeps waiting for a write, because a store may stop there only once for each fault.
      if (nemesis.config.pd === 'scripted') {
        disk.clearFaults();
      }
      nemesis.reboot(id);
    });
  },

  wipe(nemesis: Nemesis, action: Action, { id }: StoreMachine): void {
    if (nemesis.claimDisk(id)) {
      nemesis.say(action, `store ${id} loses its disk`, id);
      nemesis.replaceDisk(id);
    }
  },

  'bit-flip'(nemesis: Nemesis, action: Action, { id, disk }: StoreMachine): void {
    const { b, c, forMs } = action;
    const database = disk.database('db');
    const keys = Array.from(database?.view.entriesFrom(new Uint8Array(0)) ?? [], ([key]) => key);
    if (database === undefined || keys.length === 0 || !nemesis.claimDisk(id)) {
      return;
    }
    const flips = 1 + (b % FLIPS_MAX);
    nemesis.say(action, `${flips} stored values of store ${id} rot`, id);
    for (let i = 0; i < flips; i++) {
      database.damageValue(pick(keys, Math.imul(b, i * 2 + 1) >>> 0)!);
    }
    if (c % 2 === 0) {
      nemesis.later(forMs / 2, () => {
        if (nemesis.cluster.isUp(id)) {
          nemesis.crash(id, 'kill');
          nemesis.reboot(id);
        }
      });
    }
    // The operator replaces the disk, whether or not the store has noticed by then.
    nemesis.later(forMs, () => nemesis.replaceDisk(id));
  },
};

/** Returns false if the action is of another kind. */
export function actOnDisk(nemesis: Nemesis, action: Action): boolean {
  const fault = action.kind in FAULTS ? FAULTS[action.kind as keyof typeof FAULTS] : undefined;
  const up = [...nemesis.cluster.machines.values()].filter(({ store }) => store !== undefined);
  if (up.length > 0) {
    fault?.(nemesis, action, pick(up, action.a)!);
  }
  return fault !== undefined;
}
