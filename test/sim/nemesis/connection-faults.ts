/** Faults of the connections between stores, the real PD and clients, and of the processes at their ends. */
import { LOOPBACK_SHAPE } from '../../../jepsen-lite/network/line.ts';
import type { Action } from './faults.ts';
import { pick } from './host.ts';
import type { RealPdNemesis } from './real-pd.ts';
import { pickLink } from './stalled-links.ts';

const hostOf = (id: number): string => `store-${id}`;
const isClient = (host: string): boolean => host.startsWith('client-');

/** Returns whether a host is in the half that a number chooses. */
function isChosen(host: string, number: number): boolean {
  const hash = Buffer.from(host).reduce((sum, byte) => Math.imul(sum ^ byte, 0x01000193), number);
  return ((hash >>> 13) & 1) === 1;
}

/** Returns false if the action is of another kind. */
export function actOnConnections(nemesis: RealPdNemesis, action: Action): boolean {
  const { cluster } = nemesis;
  const { network } = cluster;
  const { kind, a, b, c, forMs } = action;
  const ids = [...cluster.machines.keys()];
  const id = pick(ids, a)!;
  const [stores, members] = [ids.map(hostOf), cluster.pdMembers.map(({ name }) => name)];
  const clients = [...cluster.clients].map(({ name }) => name).filter(isClient);
  const [host, pd] = [hostOf(id), cluster.pdLeader.name];
  const server = b % 4 === 0 ? pd : host;
  const say = (text: string, lane = 0): void => nemesis.say(action, text, lane);
  switch (kind) {
    case 'stall-link': {
      const [from, to] = pickLink([...stores, ...(c % 2 === 0 ? [...members, ...clients.slice(0, 1)] : [])], action);
      say(`the link from ${from} to ${to} stalls`);
      nemesis.later(forMs, network.stalls.stall(from, to));
      return true;
    }
    case 'cut-pair':
    case 'slow-link': {
      const one = pick([...stores, ...members], a)!;
      const others = [...stores, ...members, ...clients].filter((name) => name !== one);
      const other = pick(others, b)!;
      say(`the link from ${one} to ${other} is ${kind === 'cut-pair' ? 'cut' : 'slow'}`);
      if (kind === 'cut-pair') {
        const isBothWays = c % 3 > 0;
        nemesis.cutHosts(forMs, (from, to) =>
          from === one ? to === other : isBothWays && from === other && to === one,
        );
      } else {
        const line = network.line(one, other);
        line.shape = { delayMs: c % 150, bytesPerSecond: 10_000 };
        nemesis.later(forMs, () => (line.shape = LOOPBACK_SHAPE));
      }
      return true;
    }
    case 'cut-pd': {
      const isCut = (name: string): boolean => b % 2 === 0 || isChosen(name, c);
      say(`PD is cut off${b % 2 === 0 ? '' : ' from some'}`);
      nemesis.cutHosts(forMs, (from, to) => (from === pd && isCut(to)) || (b % 3 !== 0 && to === pd && isCut(from)));
      return true;
    }
    case 'cut-clients':
      say(`clients do not reach ${host}`, id);
      nemesis.cutHosts(forMs, (from, to) => (isClient(from) && to === host) || (isClient(to) && from === host));
      return true;
    case 'swizzle':
      say('machines are cut off one after another, and come back in another order');
      for (const [n, other] of ids.filter((one) => isChosen(hostOf(one), b)).entries()) {
        const cut = { ...action, forMs: (forMs * (1 + ((n * 5 + c) % 4))) / 4 };
        nemesis.later(((c % 7) + n * 3) * 20, () => nemesis.isolate(cut, other));
      }
      return true;
    case 'reset':
      nemesis.say({ kind, forMs: 0 }, `the connections of ${server} are reset`);
      network.reset(server);
      return true;
    case 'lose-replies': {
      say(`answers of ${server} are lost`);
      const isLost = (from: string, to: string): boolean => from === server && !stores.includes(to) && isChosen(to, c);
      network.lostReplies.add(isLost);
      nemesis.later(Math.min(forMs, 1_500), () => network.lostReplies.delete(isLost));
      return true;
    }
    case 'swap-addresses': {
      const [, other] = pickLink(ids, action);
      say(`machines ${id} and ${other} exchange their addresses`, id);
      cluster.swapAddresses(cluster.machine(id), cluster.machine(other));
      nemesis.later(forMs, () => nemesis.reboot(id));
      nemesis.later(forMs * ((c % 10) / 10), () => nemesis.reboot(other));
      return true;
    }
    case 'crash-client':
      for (const client of [...cluster.clients].filter(({ name }) => name === pick(clients, a))) {
        nemesis.say({ kind, forMs: 0 }, `${client.name} dies`);
        client.kill();
      }
      return true;
    default:
      return false;
  }
}
