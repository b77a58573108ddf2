/** Faults of the process, the clock and the disk of the real PD. They strike the member that was the last to become its leader. */
import { PD_NODE } from '../full-cluster.ts';
import type { Action } from './faults.ts';
import { boundedRate } from './machine-faults.ts';
import type { RealPdNemesis } from './real-pd.ts';

/** Returns false if the action is of another kind. */
export function actOnPd(nemesis: RealPdNemesis, action: Action): boolean {
  const { cluster, config } = nemesis;
  const { pdDisk, pdHost } = cluster;
  const { kind, b, c, forMs } = action;
  const say = (text: string): void => nemesis.say(action, text);
  switch (kind) {
    case 'crash-pd':
      say(`PD crashes (${c % 2 === 0 ? 'killed' : 'power'})`);
      cluster.crashPd(c % 2 === 0 ? 'kill' : 'power-loss');
      nemesis.later(forMs, () => cluster.bootPd());
      return true;
    case 'crash-everything':
      say('all members of PD lose power');
      nemesis.act({ ...action, kind: 'crash-all' });
      cluster.pdMembers.forEach((member) => cluster.crashPd('power-loss', member));
      nemesis.later(forMs * ((b % 10) / 10), () => cluster.bootPd());
      return true;
    case 'stall-pd':
      say('PD stalls');
      pdHost?.clock.stall(forMs);
      return true;
    case 'suspend-pd':
      say('PD is suspended as a virtual machine');
      pdHost?.clock.suspend(forMs);
      return true;
    case 'pd-clock-rate':
      cluster.pdRate = boundedRate(b);
      say(`the clock of PD runs at ${cluster.pdRate}`);
      pdHost?.clock.setRate(cluster.pdRate);
      return true;
    case 'pd-wall-jump':
      say('the wall clock of PD jumps');
      cluster.jumpWall(PD_NODE, (b % 600_000) - 300_000);
      return true;
    case 'disk-slow-pd':
      say('the disk of PD is slow');
      pdDisk.setBehavior({ writeDelayMs: [20, 20 + (b % 400)] });
      nemesis.later(forMs, () => pdDisk.setBehavior({ writeDelayMs: config.pdWriteDelayMs }));
      return true;
    case 'disk-error-pd':
      if (cluster.isPdUp) {
        say('a write of PD fails');
        cluster.pdMayStop = true;
        pdDisk.failNextWrite(c % 2 === 0 ? 'write-error' : 'sync-error');
        nemesis.later(forMs + 300, () => cluster.bootPd());
      }
      return true;
    case 'deaf-pd': {
      // PD keeps telling clients what it knew last, while they learn from stores that regions have split and merged.
      const deafMs = Math.max(forMs, 1_000);
      nemesis.say({ kind, forMs: deafMs }, 'PD hears of no region');
      nemesis.act({ ...action, kind: b % 3 === 0 ? 'merge' : 'split' });
      nemesis.act({ ...action, kind: b % 2 === 0 ? 'split' : 'merge', b: b + 1, c: c + 1 });
      nemesis.later(30, () => (cluster.hidesRegions = true));
      nemesis.later(deafMs, () => (cluster.hidesRegions = false));
      for (let ms = 200; ms <= deafMs; ms += 400) {
        nemesis.later(ms, () => cluster.clients.forEach((client) => void client.hearMap().catch(() => undefined)));
      }
      return true;
    }
    default:
      return false;
  }
}
