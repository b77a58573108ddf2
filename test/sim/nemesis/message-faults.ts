/** Faults of the network that carries single messages: bad links, lost and late classes of messages, and held snapshots. */
import type { PeerMessage } from '../../../src/codec/peer-message.ts';
import { MsgType } from '../../../src/raft/types.ts';
import type { MessageFilter } from '../store-cluster.ts';
import { messageName } from '../story.ts';
import type { Action } from './faults.ts';
import { pick, type ScriptedHost } from './host.ts';
import { pickLink } from './stalled-links.ts';

/** Types a filter may take out, alone or together. */
const CLASSES: readonly (readonly MsgType[])[] = [
  [MsgType.Snap],
  [MsgType.App],
  [MsgType.AppResp],
  [MsgType.Vote],
  [MsgType.VoteResp],
  [MsgType.PreVote, MsgType.PreVoteResp],
  [MsgType.Heartbeat],
  [MsgType.HeartbeatResp],
  [MsgType.TimeoutNow],
  [MsgType.ReadIndex, MsgType.ReadIndexResp],
  [MsgType.AppResp, MsgType.HeartbeatResp, MsgType.VoteResp, MsgType.ReadIndexResp],
];
const LATE_BY_MS = 300;

/** Returns false if the action is of another kind. */
export function actOnMessages(host: ScriptedHost, action: Action): boolean {
  const { cluster } = host;
  const { kind, a, b, c, forMs } = action;
  const ids: readonly number[] = [...cluster.machines.keys()];
  const region = pick(host.cluster.ledRegions(), a);
  const store = pick(ids, a) as number;
  const say = (text: string, lane = 0): void => host.say(action, text, lane);
  const cut = (filter: MessageFilter): void => host.later(forMs, cluster.drop(filter, kind));
  switch (kind) {
    case 'stall-link': {
      const [from, to] = pickLink(ids, action);
      say(`the link from store ${from} to store ${to} stalls`, from);
      host.later(forMs, cluster.stalls.stall(from, to));
      return true;
    }
    case 'reset': {
      const id = (region && cluster.leaderStore(region.id)) ?? store;
      say(`the connections of store ${id} are reset`, id);
      cluster.resetConnections(id);
      // A proxy lets the store reconnect immediately, refuses it for a while, or delivers its messages late.
      if (b % 4 === 1) {
        ids.forEach((to) => host.later(forMs, cluster.stalls.stall(id, to)));
      } else if (b % 4 > 1) {
        cut((m) => m.from.storeId === id || m.to.storeId === id);
      }
      return true;
    }
    case 'swizzle':
      swizzle(host, action, ids);
      return true;
    case 'bandwidth': {
      const limits = {
        bytesPerMs: pick([0.5, 2, 10, 100], b) as number,
        ...(c % 2 === 0 ? { inFlightMax: 1 + (c % 20) } : {}),
      };
      say(`links carry ${limits.bytesPerMs} bytes a millisecond`);
      cluster.links.setLimits(limits);
      host.later(forMs, () => cluster.links.setLimits({}));
      return true;
    }
    case 'drop-class':
    case 'delay-class':
      onClass(host, action, store, region?.id, say);
      return true;
    case 'capture-snapshots': {
      // Several snapshots are complete, but arrive at their regions only together.
      const held: (() => void)[] = [];
      say('received snapshots are held');
      cluster.heldSnapshots = held;
      host.later(forMs, () => {
        cluster.heldSnapshots = undefined;
        if (held.length > 1) {
          host.count('several-snapshots-at-once');
        }
        for (const release of b % 2 === 0 ? held : held.toReversed()) {
          release();
        }
      });
      return true;
    }
    case 'cut-pd':
      cutPd(host, action, ids, say);
      return true;
    default:
      return false;
  }
}

/** Clogs links one after another and frees them in another order; each then brings everything at once. */
function swizzle(host: ScriptedHost, { kind, b, c, forMs }: Action, ids: readonly number[]): void {
  const { cluster } = host;
  host.say({ kind, forMs }, 'links clog one after another');
  const links = ids.flatMap((from) => ids.filter((to) => to !== from).map((to) => [from, to] as const));
  const chosen = links.filter((_, i) => ((b >>> (i % 30)) & 1) === 1);
  for (const [i, [from, to]] of chosen.entries()) {
    const startMs = (forMs * i) / (2 * chosen.length);
    const freeMs = forMs * (0.5 + (((i * 7 + c) % chosen.length) + 1) / (2 * chosen.length));
    cluster.scheduler.at(startMs, () => cluster.links.clog(from, to, cluster.scheduler.nowMs + freeMs - startMs), {
      node: 0,
      kind: 'clog',
    });
  }
}

/** Loses or delays messages of a class, perhaps only to one store, only of one region, or only the first few. */
function onClass(
  host: ScriptedHost,
  { kind, b, c, forMs }: Action,
  store: number,
  region: number | undefined,
  say: (text: string, lane?: number) => void,
): void {
  const { cluster } = host;
  const types = pick(CLASSES, b) as readonly MsgType[];
  const at = c % 2 === 0 ? store : 0;
  const isOutward = c % 4 === 0;
  const only = c % 3 === 0 ? region : undefined;
  let left = c % 5 === 0 ? 1 + (c % 7) : Number.POSITIVE_INFINITY;
  const matches = (m: PeerMessage): boolean =>
    m.body.type === 'raft' &&
    types.includes(m.body.message.type) &&
    (at === 0 || (isOutward ? m.from.storeId : m.to.storeId) === at) &&
    (only === undefined || m.regionId === only) &&
    left-- > 0;
  const names = types.map(messageName).join(', ');
  if (kind === 'drop-class') {
    say(`messages ${names} are lost`, at);
    host.later(forMs, cluster.drop(matches, kind));
  } else {
    say(`messages ${names} are late`, at);
    const delayOf = (m: PeerMessage): number => (matches(m) ? LATE_BY_MS : 0);
    cluster.delays.add(delayOf);
    host.later(forMs, () => {
      cluster.delays.delete(delayOf);
    });
  }
}

/** Some or all stores lose the placement service, both ways or one way. */
function cutPd(host: ScriptedHost, { b, c, forMs }: Action, ids: readonly number[], say: (text: string) => void): void {
  const { cluster } = host;
  const cut = ids.filter((id) => b % 3 === 0 || ((b >>> (id % 16)) & 1) === 1);
  const sets = pick([[cluster.pdDeaf, cluster.pdMute], [cluster.pdDeaf], [cluster.pdMute]], c) as Set<number>[];
  say(`stores ${cut.join(', ')} lose the placement service`);
  for (const set of sets) {
    for (const id of cut) {
      set.add(id);
    }
  }
  host.later(forMs, () => {
    for (const id of cut) {
      cluster.pdDeaf.delete(id);
      cluster.pdMute.delete(id);
    }
  });
}
