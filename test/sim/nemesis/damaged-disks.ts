/** Disks that have lost something when their store starts again. The store must notice that, and refuse to start. */
import type { FaultAtlas } from './fault-atlas.ts';
import type { Action } from './faults.ts';
import { pick, type ScriptedHost } from './host.ts';

/** Returns false if the action is of another kind. */
export function damageDisk(host: ScriptedHost, atlas: FaultAtlas, action: Action): boolean {
  const { cluster } = host;
  const { kind, a, b, forMs } = action;
  if (kind !== 'rollback' && kind !== 'log-loss' && kind !== 'files-damaged') {
    return false;
  }
  const up = [...cluster.machines.values()].filter(({ store }) => store !== undefined);
  const machine = pick(up, a);
  if (machine === undefined) {
    return true;
  }
  const { id, disk } = machine;
  const exists = (): boolean => cluster.machines.has(id);
  if (kind === 'rollback') {
    // The store starts again before the old image returns, so that the rollback can be noticed.
    const image = disk.saveImage();
    host.later(forMs / 3, () => {
      if (exists() && !atlas.isDamaged(id)) {
        cluster.crash(id, 'kill');
        host.reboot(id);
      }
    });
    host.later(forMs, () => {
      if (cluster.isUp(id) && machine.incarnation >= 2 && atlas.claim(id)) {
        host.say(action, `an old image of the disk of store ${id} is restored`, id);
        cluster.crash(id, 'power-loss');
        disk.restoreImage(image);
        host.reboot(id);
      }
    });
  } else if (atlas.claim(id)) {
    const damage = b % 2 === 0 ? 'a table file is missing' : 'it has data files but no CURRENT file';
    host.say(action, `store ${id}: ${kind === 'log-loss' ? 'its log loses batches in the middle' : damage}`, id);
    cluster.crash(id, 'power-loss');
    const isDamaged = kind === 'files-damaged' || disk.damageLog('db') > 0;
    if (kind === 'files-damaged') {
      disk.database('db')?.damageFiles(damage);
    }
    // The store continues if no batch was hit, or if the lost ones were already in table files.
    const release = (): void => void ((!isDamaged || cluster.isUp(id)) && atlas.release(id));
    host.later(Math.min(forMs, 500), () => {
      host.reboot(id);
      machine.booting?.then(release, () => {});
    });
  }
  return true;
}
