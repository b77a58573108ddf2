/**
 * The messages of an abandoned election reach a follower while its leader's lease depends on it. To "hold" a link means that the
 * connections which one store has dialed stall, and later deliver everything in order.
 *
 * ```text
 * held            leader L   what happens to the followers X and Y
 * Y→X  X→L        stopped    both ask for pre-votes, and Y grants that of X
 * X→Y  X→L        stopped    X raises its term, refuses the pre-votes of Y, and asks for its vote
 * X→Y  X→L        runs       Y follows L again, and reads renew the lease
 * Y→L  X→L        runs       Y receives what X has sent. It must not vote before the lease has ended
 * ```
 */
import { setTimeout as wait } from 'node:timers/promises';
import { utf8 } from '../../src/base/bytes.ts';
import type { Braid } from '../../src/client/kv/kv.ts';
import type { Member } from '../cluster/member.ts';
import { callsTo, type Toll } from '../network/network.ts';
import { text } from '../perform.ts';
import { RawClient, type Route } from '../raw-client/client.ts';
import { REPLICAS } from '../run/plan.ts';
import { RunFailure } from '../run/verdict.ts';
import { demand, within } from '../run/waiting.ts';
import type { Effect, Fault, Strike } from './fault.ts';

/** It follows the keys of all workloads. Any write during the schedule would leave X with too short a log to be elected. */
const REGION_START = '~late-votes';
const PRE_VOTE_MS = 4200;
const CANDIDATE_MS = 1200;
const READ_EVERY_MS = 100;
/** The reads of one step take a second, which is longer than a lease. */
const READS = 10;
/** A majority serves all the time, so a call that takes this long is stuck. */
const ANSWER_MS = 15_000;

interface Round {
  readonly strike: Strike;
  /** It has cached L as the leader. */
  readonly db: Braid;
  readonly raw: RawClient;
  readonly route: Route;
  readonly key: string;
}

/** Splits off a region that no workload uses, and tells PD to leave it alone. */
async function reserveRegion({ admin, layout }: Strike, raw: RawClient): Promise<Route | undefined> {
  return within(ANSWER_MS, async () => {
    const { id, merging } = (await layout.look()).at(-1) ?? { id: 0, merging: true };
    if (layout.spans.at(-1)?.start !== REGION_START) {
      await admin.splitRegion(id, [utf8(REGION_START)]);
      return false;
    }
    const route = await raw.locate(REGION_START);
    if (route === undefined) {
      return false;
    }
    raw.forget(route);
    return !merging && route.peers.length === REPLICAS && admin.pauseRegion(id, { forMs: ANSWER_MS }).then(() => route);
  });
}

/** Returns undefined if L refuses or does not answer. */
async function getFromLeader({ raw, route, key }: Round): Promise<string | null | undefined> {
  const response = await raw.send(route, { f: 'get', key }).catch(() => undefined);
  return response?.f === 'get' ? response.value : undefined;
}

async function readForASecond<T>(read: () => Promise<T>): Promise<T[]> {
  return Promise.all(Array.from({ length: READS }, (_, i) => wait((i + 1) * READ_EVERY_MS).then(read)));
}

/** The run continues after a get without an answer, because a later round may show a stale read, which is graver. */
async function getBySdk({ strike, db, key }: Round): Promise<string | null | undefined> {
  try {
    return text(await db.get(key));
  } catch (error) {
    const finding = `a get failed although a majority served: ${String(error)}`;
    strike.record.note({ type: 'finding', verdict: 'no-progress', text: finding });
    return undefined;
  }
}

/** Puts through whichever follower is elected, and then gets from L. */
async function checkAfterElection(round: Round): Promise<void> {
  const { raw, route, key } = round;
  const followers = route.peers.filter(({ id }) => id !== route.leader.id);
  const put = { f: 'put', key, value: 'new' } as const;
  await demand(
    'a put through the next leader',
    () => Promise.any(followers.map((leader) => raw.send({ ...route, leader }, put))),
    ANSWER_MS,
  );
  for (const get of [getFromLeader, getBySdk]) {
    const value = await get(round);
    if (value !== undefined && value !== put.value) {
      throw new RunFailure('wrong-result', `stale read: ${key} was "${value}" after a put of "new" was acknowledged`);
    }
  }
}

async function play(round: Round): Promise<Effect> {
  const { strike, route } = round;
  const { cluster, rng } = strike;
  const members = cluster.stores.filter((store) => route.peers.some(({ storeId }) => storeId === store.storeId));
  const leader = members.find(({ storeId }) => storeId === route.leader.storeId) as Member;
  const x = rng.pick(members.filter((member) => member !== leader));
  const y = members.find((member) => member !== leader && member !== x) as Member;
  const hold = (from: Member, to: Member): (() => Toll) =>
    cluster.network.disturb(callsTo(to.name, [from.name]), { type: 'stall' });

  const [releaseYToX, releaseXToLeader] = [hold(y, x), hold(x, leader)];
  const releaseXToY = await leader.stopWhile(async () => {
    await wait(PRE_VOTE_MS);
    const release = hold(x, y);
    releaseYToX();
    await wait(CANDIDATE_MS);
    return release;
  });
  const stillLeads = (await readForASecond(() => getFromLeader(round))).at(-1) === 'old';
  const releaseYToLeader = hold(y, leader);
  const late = releaseXToY();
  if (stillLeads) {
    // Some of these reads reach L after its lease has ended, and before it steps down.
    await Promise.all([checkAfterElection(round), readForASecond(() => getBySdk(round))]);
  }
  // This writes to every region, so it cannot come earlier.
  strike.hit(`${leader.name}, with the candidate ${x.name}`);
  releaseXToLeader();
  releaseYToLeader();
  return stillLeads && late.count > 0 && `${late.count} bytes reached ${y.name} late, while its leader served reads`;
}

async function deliverVotesLate(strike: Strike): Promise<Effect> {
  const { admin, cluster, layout } = strike;
  const raw = new RawClient(cluster.endpoints, (address) => cluster.forClients(address));
  const db = await strike.connect(ANSWER_MS);
  const key = `${REGION_START}/${strike.round}`;
  try {
    await layout.writable();
    const route = await reserveRegion(strike, raw);
    if (route === undefined) {
      return false;
    }
    await demand(`a put of ${key}`, () => db.put(key, 'old').then(() => true));
    const effect = await play({ strike, db, raw, route, key });
    // If this fails, the pause expires.
    await admin.resumeRegion(Number(route.regionId)).catch(() => undefined);
    return effect;
  } finally {
    raw.close();
    await db.close();
  }
}

export const LATE_VOTES: Fault = {
  name: 'late-votes',
  about: "the messages of an old election reach a follower during its leader's lease",
  needs: ['proxies'],
  strike: deliverVotesLate,
};
