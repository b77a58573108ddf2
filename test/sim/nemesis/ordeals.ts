/**
 * Short sequences of faults that bring a region into a state which single faults seldom reach together: a leader that
 * comes back with what only it has, candidates of one term, voters that restart inside a lease, stores whose apply lags
 * behind splits and merges, learners that are removed behind their backs.
 */
import { utf8 } from '../../../src/base/bytes.ts';
import { peerId, storeId } from '../../../src/base/ids.ts';
import { isLeftNeighbour, rangeContains } from '../../../src/base/key-range.ts';
import type { PeerMessage } from '../../../src/codec/peer-message.ts';
import { findPeerOnStore, isInJointState, type Peer, type Region } from '../../../src/meta/region.ts';
import { MsgType } from '../../../src/raft/types.ts';
import { keyName } from '../case.ts';
import type { MessageFilter } from '../store-cluster.ts';
import type { Action } from './faults.ts';
import { pick, type ScriptedHost } from './host.ts';

/** Longer than the longest election timeout: by then a leader that reaches nobody has stepped down. */
const DEPOSED_MS = 1_300;
/** How often and how far apart a leadership is asked back. */
const RETURN_ASKS = 12;
const RETURN_ASK_MS = 40;
/** Restarts of one voter, and the time between them. */
const RESTARTS = 6;
const RESTART_MS = 350;
/** A request for a vote, and whatever the leader says meanwhile, waits so long for a voter that restarts before it. */
const VOTER_AWAY_MS = 40;
/** Where the apply of a lagging store stands still. */
const LAGGING_AT = [
  'apply::before-split',
  'apply::before-split',
  'apply::before-change-peer',
  'apply::before-write',
] as const;

/** Each gets a region that has a leader. */
const OF_A_REGION = { depose, rivals, 'restart-voter': restartVoter, lag, 'miss-merge': missMerge, forsake };

/** Returns false if the action is of another kind. */
export function actOrdeal(host: ScriptedHost, action: Action): boolean {
  const { kind, a, b } = action;
  if (kind === 'shatter') {
    note(host, action, 'no store reaches another one', 0, DEPOSED_MS + (b % 1_200));
    sever(host, DEPOSED_MS + (b % 1_200), () => true);
    return true;
  }
  const ordeal = kind in OF_A_REGION ? OF_A_REGION[kind as keyof typeof OF_A_REGION] : undefined;
  const region = pick(host.cluster.ledRegions(), a);
  const leader = region && host.cluster.leaderStore(region.id);
  if (region !== undefined && leader !== undefined) {
    ordeal?.(host, action, region, leader);
  }
  return ordeal !== undefined;
}

const note = (host: ScriptedHost, { kind }: Action, text: string, lane: number, forMs: number): void =>
  host.say({ kind, forMs }, text, lane);

const sever = (host: ScriptedHost, forMs: number, filter: MessageFilter): void =>
  host.later(forMs, host.cluster.drop(filter));

/** A leader is cut off until others have taken over, and is then asked to lead again while it still has old proposals. */
function depose(host: ScriptedHost, action: Action, region: Region, leader: number): void {
  const { cluster } = host;
  const forMs = DEPOSED_MS + (action.b % 1_500);
  const isMute = action.c % 3 === 0;
  note(host, action, `store ${leader} is cut off and comes back to lead region ${region.id}`, leader, forMs);
  sever(host, forMs, (m) => m.from.storeId === leader || (!isMute && m.to.storeId === leader));
  for (let i = 1; i <= RETURN_ASKS; i++) {
    host.soon(forMs + i * RETURN_ASK_MS, () => {
      const peer = findPeerOnStore(cluster.region(region.id) ?? region, storeId(leader));
      if (peer !== undefined && cluster.leaderStore(region.id) !== leader) {
        host.fire(region.id, { type: 'transfer-leader', peer }, 'return');
      }
    });
  }
}

/** Two members are asked to take over at nearly the same time: both stand for election in one term. */
function rivals(host: ScriptedHost, action: Action, region: Region): void {
  const voters = region.peers.filter((p) => p.role === 'voter' || p.role === 'incoming-voter');
  const first = pick(voters, action.b);
  const second = pick(voters, action.b + 1 + (action.c % Math.max(1, voters.length - 1)));
  note(host, action, `two members of region ${region.id} stand for election`, 0, action.forMs);
  for (const [i, peer] of [first, second, first].entries()) {
    if (peer !== undefined) {
      host.soon(i * (0.1 + (action.c % 40) / 10), () =>
        host.fire(region.id, { type: 'transfer-leader', peer }, 'rivals'),
      );
    }
  }
}

/** A voter restarts again and again under a leader's lease while another one does not hear from that leader. */
function restartVoter(host: ScriptedHost, action: Action, region: Region, leader: number): void {
  const { cluster } = host;
  const others = region.peers.filter((p) => p.storeId !== leader && p.role === 'voter');
  const voter = pick(others, action.b)?.storeId;
  const deaf = pick(others, action.b + 1)?.storeId;
  if (voter === undefined || deaf === undefined || voter === deaf) {
    return;
  }
  const forMs = RESTARTS * RESTART_MS + 200;
  // Nobody votes for a log that lacks entries, so nobody may write meanwhile.
  host.act({ ...action, kind: 'cut-clients', b: 0, forMs });
  note(host, action, `store ${voter} restarts under a lease that store ${deaf} does not see`, voter, forMs);
  sever(
    host,
    forMs,
    (m) => (m.from.storeId === leader && m.to.storeId === deaf) || (m.from.storeId === deaf && m.to.storeId === leader),
  );
  const restart = (awayMs: number): void => {
    if (cluster.leaderStore(region.id) === leader && cluster.isUp(voter)) {
      cluster.crash(voter, 'kill');
      host.later(awayMs, () => host.reboot(voter));
    }
  };
  if (action.c % 4 === 0) {
    for (let i = 1; i <= RESTARTS; i++) {
      host.soon(i * RESTART_MS + (action.c % 100), () => restart(1 + (action.c % 20)));
    }
    return;
  }
  // It restarts whenever it is asked for its vote, and hears that before it hears the leader again.
  let awayUntilMs = 0;
  const delayOf = (m: PeerMessage): number => {
    const { nowMs } = cluster.scheduler;
    if (m.regionId !== region.id || m.to.storeId !== voter || m.body.type !== 'raft') {
      return 0;
    }
    const { type } = m.body.message;
    if (type === MsgType.PreVote && nowMs >= awayUntilMs) {
      awayUntilMs = nowMs + 2 * VOTER_AWAY_MS;
      host.soon(0, () => restart(1 + (action.c % 5)));
    }
    if (nowMs >= awayUntilMs || type === MsgType.Vote) {
      return 0;
    }
    return type === MsgType.PreVote ? VOTER_AWAY_MS : awayUntilMs - nowMs;
  };
  cluster.delays.add(delayOf);
  host.later(forMs, () => {
    cluster.delays.delete(delayOf);
  });
}

/** A store does not apply, or gets no entries, while its region splits, merges with its child, and is compacted. */
function lag(host: ScriptedHost, action: Action, region: Region, leader: number): void {
  const { cluster, config } = host;
  const { b, c } = action;
  const store = pick(
    region.peers.filter((p) => p.storeId !== leader),
    b,
  )?.storeId;
  if (store === undefined) {
    return;
  }
  const forMs = 500 + (c % 1_500);
  note(host, action, `store ${store} lags behind region ${region.id}`, store, forMs);
  if (b % 4 === 0) {
    sever(host, forMs, (m) => m.to.storeId === store && m.body.type === 'raft' && m.body.message.type === MsgType.App);
  } else {
    const key = `${store}!${pick(LAGGING_AT, c >>> 3)}`;
    cluster.failpoints.set(key, { type: 'pause' });
    host.later(forMs, () => {
      cluster.failpoints.delete(key);
    });
  }
  const known = new Set(host.cluster.ledRegions().map(({ id }) => id));
  if (known.size < config.regionsMax + 1) {
    const inside = Array.from({ length: config.keys }, (_, i) => keyName(i)).filter(
      (key) => rangeContains(region.range, utf8(key)) && key !== Buffer.from(region.range.start).toString(),
    );
    const key = pick(inside, b >>> 4);
    if (key !== undefined) {
      host.soon(5, () => host.fire(region.id, { type: 'split', keys: [utf8(key)] }, 'split'));
    }
  }
  host.soon(40 + (c % 60), () => changeLearner(host, region.id, storeId(store)));
  for (const ms of [150, 250, 350]) {
    host.soon(ms + (b % 60), () => mergeWithChild(host, region.id, known, c % 4 === 0));
  }
  for (const ms of [120, 300, 450, 600]) {
    host.soon(ms + (b % 90), () => {
      for (const { id } of host.cluster.ledRegions()) {
        if (id === region.id || !known.has(id)) {
          compact(host, id);
        }
      }
    });
  }
}

/** A follower hears nothing of its region while that takes in its neighbours and cuts its log: only a snapshot tells it. */
function missMerge(host: ScriptedHost, action: Action, { id, peers }: Region, leader: number): void {
  const follower = pick(
    peers.filter((p) => p.storeId !== leader),
    action.b,
  );
  if (follower === undefined) {
    return;
  }
  const forMs = 400 + (action.c % 300);
  note(host, action, `store ${follower.storeId} misses merges into region ${id}`, follower.storeId, forMs);
  sever(host, forMs, (m) => m.to.id === follower.id);
  for (const ms of [0, 120]) {
    host.soon(ms, () => mergeWithChild(host, id, new Set(), true));
  }
  for (const ms of [200, 100]) {
    host.soon(forMs - ms - 40, () => host.fire(id, { type: 'compute-hash' }, 'check-hash'));
    host.soon(forMs - ms, () => compact(host, id));
  }
}

function mergeWithChild(host: ScriptedHost, id: number, known: ReadonlySet<number>, isReversed: boolean): void {
  const regions = host.cluster.ledRegions();
  const parent = regions.find((r) => r.id === id);
  const child = regions.find(
    (r) =>
      parent !== undefined &&
      !known.has(r.id) &&
      (isLeftNeighbour(parent.range, r.range) || isLeftNeighbour(r.range, parent.range)),
  );
  if (parent !== undefined && child !== undefined) {
    const [source, target] = isReversed ? [child, parent] : [parent, child];
    host.fire(source.id, { type: 'merge', target }, 'merge-with-child');
  }
}

function compact(host: ScriptedHost, id: number): void {
  const { cluster } = host;
  const leader = cluster.leaderStore(id);
  const status =
    leader === undefined
      ? undefined
      : cluster
          .store(leader)
          .status()
          .find((s) => s.region.id === id);
  if (status !== undefined && status.appliedIndex > status.firstIndex + 1) {
    host.fire(id, { type: 'compact-log', index: status.appliedIndex - 1 }, 'compact');
  }
}

/** Removes the learner of a region, or adds one somewhere. */
function changeLearner(host: ScriptedHost, id: number, except: number): void {
  const { cluster } = host;
  const region = host.cluster.ledRegions().find((r) => r.id === id);
  if (region === undefined || isInJointState(region)) {
    return;
  }
  const learner = region.peers.find((p) => p.role === 'learner');
  if (learner !== undefined) {
    host.fire(id, { type: 'change-peer', changes: [{ type: 'remove', peer: learner }] }, 'remove-learner');
    return;
  }
  const free = [...cluster.machines.keys()].find((s) => s !== except && findPeerOnStore(region, s) === undefined);
  if (free !== undefined && region.peers.length < 5) {
    const peer: Peer = { id: peerId(cluster.nextId()), storeId: free, role: 'learner' };
    host.fire(id, { type: 'change-peer', changes: [{ type: 'add-learner', peer }] }, 'add-learner');
  }
}

/** A learner gets its data, is cut off, and is removed without hearing of it. */
function forsake(host: ScriptedHost, action: Action, region: Region): void {
  const { cluster } = host;
  if (!region.peers.some((p) => p.role === 'learner')) {
    changeLearner(host, region.id, 0);
  }
  const forMs = 700 + (action.c % 1_000);
  note(host, action, `a learner of region ${region.id} is forsaken`, 0, forMs);
  host.soon(350 + (action.b % 300), () => {
    const learner = host.cluster
      .ledRegions()
      .find((r) => r.id === region.id)
      ?.peers.find((p) => p.role === 'learner');
    if (learner !== undefined && cluster.isUp(learner.storeId)) {
      sever(host, forMs, (m) => m.from.storeId === learner.storeId || m.to.storeId === learner.storeId);
      changeLearner(host, region.id, 0);
    }
  });
}
