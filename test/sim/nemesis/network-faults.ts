/** Partitions of all shapes, slow networks and old mail. With the real PD, most partitions also strike PD and the clients. */
import type { Action } from './faults.ts';
import { pick } from './host.ts';
import type { Nemesis } from './nemesis.ts';

/** Returns false if the action is of another kind. */
export function actOnNetwork(nemesis: Nemesis, action: Action): boolean {
  const { cluster, config } = nemesis;
  const { kind, a, b, c, forMs } = action;
  const ids = [...cluster.machines.keys()];
  const store = pick(ids, a)!;
  const region = pick(cluster.ledRegions(), a);
  const leader = region && cluster.leaderStore(region.id);
  const cut = (text: string, lane: number, isCut: (from: number, to: number) => boolean): true => {
    nemesis.say(action, text, lane);
    nemesis.cut(action, isCut);
    return true;
  };
  const areStores = (from: number, to: number): boolean => ids.includes(from) && ids.includes(to);
  switch (kind) {
    case 'isolate': {
      const id = b % 2 === 0 ? (leader ?? store) : store;
      nemesis.say(action, `store ${id} is cut off`, id);
      nemesis.isolate(action, id);
      return true;
    }
    case 'isolate-leader': {
      // Its clients still reach it, so it must know what it may answer.
      const id = leader ?? store;
      const text = `store ${id}, a leader, is cut off from the other stores`;
      return cut(text, id, (from, to) => areStores(from, to) && (from === id || to === id));
    }
    case 'one-way': {
      const isMute = b % 2 === 0;
      return cut(`store ${store} is ${isMute ? 'mute' : 'deaf'}`, store, (from, to) => (isMute ? from : to) === store);
    }
    case 'bisect': {
      const side = (id: number): boolean => ((b >>> (id % 16)) & 1) === 1;
      const isOneWay = c % 3 === 0;
      const text = `the network falls in two${isOneWay ? ', one way' : ''}`;
      return cut(text, 0, (from, to) => (isOneWay ? side(from) && !side(to) : side(from) !== side(to)));
    }
    case 'bridge': {
      const side = (id: number): boolean => ids.indexOf(id) % 2 === b % 2;
      const text = `two halves see each other only through store ${store}`;
      return cut(text, store, (from, to) => from !== store && to !== store && side(from) !== side(to));
    }
    case 'ring': {
      // Every store sees itself and as few of the next ones around a ring as make a majority, so all majorities differ.
      const n = ids.length;
      const reach = Math.floor(n / 2);
      return cut('every store sees another majority', 0, (from, to) => {
        const steps = areStores(from, to) ? (ids.indexOf(to) - ids.indexOf(from) + n) % n : 0;
        return c % 2 === 0 ? steps > reach : Math.min(steps, n - steps) > Math.ceil(reach / 2);
      });
    }
    case 'clog':
      nemesis.say(action, 'messages take long');
      nemesis.setDelay([10, 50 + (b % 900)]);
      nemesis.later(forMs, () => nemesis.setDelay(config.delayMs));
      return true;
    case 'old-mail':
      nemesis.say({ kind, forMs: 0 }, 'old mail arrives again');
      nemesis.replayMail(1 + (b % 12), a);
      return true;
    default:
      return false;
  }
}
