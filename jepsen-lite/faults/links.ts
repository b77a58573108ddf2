/** Links that are cut, slow, broken or lying. Clients reach both sides of every cut, so a deposed leader is still asked. */
import { bothWays, CLIENTS, type Direction, type Disturbance, oneWay } from '../network/network.ts';
import {
  aLeader,
  aReplica,
  type Effect,
  type Fault,
  inTurn,
  lineUp,
  namesOf,
  placementLeader,
  type Strike,
} from './fault.ts';

type Shape = readonly [target: string, directions: readonly Direction[]];

/** By default for longer than an election takes. */
export async function disturb(
  strike: Strike,
  [target, directions]: Shape,
  disturbance: Disturbance,
  meanwhile: () => Promise<unknown> = () => strike.hold(2500, 5000),
): Promise<Effect> {
  const heal = strike.cluster.network.disturb(directions, disturbance);
  strike.hit(target);
  await meanwhile();
  const { count, of } = heal();
  return count > 0 && `${count} ${of}`;
}

export const around = ({ cluster }: Strike, name: string): Shape => [name, bothWays([name], namesOf(cluster.all))];
const aroundReplica = (strike: Strike): Shape => around(strike, aReplica(strike).name);

function partition(strike: Strike): Shape {
  const stores = namesOf(lineUp(strike));
  const apart = (some: string[], others: string[]): Shape => [
    `${some.join(' ')} | ${others.join(' ')}`,
    bothWays(some, others),
  ];
  const ring = stores.flatMap((name, i) => bothWays([name], stores.slice(i + 2, i === 0 ? -1 : undefined)));
  return inTurn<Shape>(strike, [
    apart(
      stores.filter((_, i) => i % 3 === 0),
      stores.filter((_, i) => i % 3 !== 0),
    ),
    apart(stores.slice(0, 1), stores.slice(1, 2)),
    ...(ring.length > 0 ? [[`ring of ${stores.join(' ')}`, ring] as const] : []),
  ]);
}

function halfDeaf(strike: Strike): Shape {
  const [{ name }, all] = [aLeader(strike), namesOf(strike.cluster.all)];
  return inTurn<Shape>(strike, [
    [`to ${name}`, oneWay(all, [name])],
    [`from ${name}`, oneWay([name], all)],
  ]);
}

/** A follower hears from one leader later than from another, so the two logs of a merge overtake each other. */
async function delayOne(strike: Strike): Promise<Effect> {
  const { admin, layout, rng } = strike;
  // The parts of a split are led from one store, whose messages keep their order.
  await Promise.allSettled(layout.regions.map(({ id, peers }) => admin.transferLeader(id, rng.pick(peers).storeId)));
  const pair = namesOf(lineUp(strike)).slice(0, 2);
  return disturb(strike, [pair.join(' '), oneWay(pair, pair)], { type: 'delay', ms: 500 });
}

/** The links of Raft, on which stores also pass requests on. The others speak TiKV's protocol, which has no checksums and relies on TLS. */
function amongPeers({ cluster }: Strike): Shape {
  const groups = [namesOf(cluster.stores), namesOf(cluster.placement)];
  return ['links of Raft', groups.flatMap((group) => oneWay(group, group))];
}

const RESET_BURSTS = 4;

/** To its followers, a leader looks as if it had died, while it keeps serving its clients. */
async function resetLive(strike: Strike): Promise<Effect> {
  const { cluster, rng } = strike;
  const [target, directions] = inTurn(strike, [
    around(strike, aLeader(strike).name),
    around(strike, (await placementLeader(strike)).name),
    amongPeers(strike),
  ]);
  let resets = 0;
  strike.hit(target);
  for (let burst = 0; burst < RESET_BURSTS; burst++) {
    const heal = cluster.network.disturb(directions, { type: 'reset', chance: 1, rng });
    // New connections work immediately, or fail until about the end of the leader's lease or beyond it.
    await strike.hold(0, rng.pick([0, 400, 1200]));
    resets += heal().count;
    await strike.hold(200, 800);
  }
  return resets > 0 && `${resets} connections were reset`;
}

const cut = (name: string, about: string, shape: (strike: Strike) => Shape): Fault => ({
  name,
  about,
  layer: 'network',
  needs: ['cuts'],
  strike: (strike) => disturb(strike, shape(strike), { type: 'cut' }),
});

const proxied = (
  name: string,
  about: string,
  shape: (strike: Strike) => Shape,
  how: (strike: Strike) => Disturbance,
): Fault => ({
  name,
  about,
  layer: 'network',
  needs: ['proxies'],
  strike: (strike) => disturb(strike, shape(strike), how(strike)),
});

export const LINK_FAULTS: readonly Fault[] = [
  cut('cut', 'a leader is cut off from all other servers', (strike) => around(strike, aLeader(strike).name)),
  cut('cut-one-way', 'a leader hears nobody, or nobody hears it', halfDeaf),
  cut('partition', 'stores fall into two sides, two sides with a bridge, or a ring', partition),
  cut('cut-pd', 'no store reaches PD', ({ cluster }) => [
    'all stores',
    bothWays(namesOf(cluster.stores), namesOf(cluster.placement)),
  ]),
  cut('cut-pair', 'a leader cannot reach PD, or one other server', (strike) => {
    const { cluster, rng } = strike;
    const { name } = aLeader(strike);
    const others = inTurn(strike, [
      namesOf(cluster.placement),
      [rng.pick(namesOf(cluster.all).filter((one) => one !== name))],
    ]);
    return [`${name} | ${others.join(' ')}`, bothWays([name], others)];
  }),
  proxied('delay', 'the links of a store take 50 to 600 ms', aroundReplica, ({ rng }) => ({
    type: 'delay',
    ms: 50 + rng.below(550),
  })),
  {
    name: 'delay-one',
    about: 'the link between two stores takes 500 ms',
    layer: 'network',
    needs: ['proxies'],
    strike: delayOne,
  },
  proxied('stall', 'the links of a store hold everything, and deliver it seconds later', aroundReplica, () => ({
    type: 'stall',
  })),
  proxied('drip', 'the links of a store carry 10 to 1,000 bytes a second', aroundReplica, ({ rng }) => ({
    type: 'drip',
    bytesPerSecond: rng.pick([10, 100, 1000]),
  })),
  proxied('reset', 'connections of a store are reset again and again', aroundReplica, ({ rng }) => ({
    type: 'reset',
    chance: 0.05,
    rng,
  })),
  {
    name: 'reset-live',
    about: 'all connections between a live leader of a region or of PD and the other servers are reset simultaneously',
    layer: 'network',
    needs: ['proxies', 'three PD members'],
    strike: resetLive,
  },
  proxied(
    'reset-clients',
    'clients get a reset in place of an answer',
    ({ cluster }) => ['all stores', oneWay(namesOf(cluster.stores), [CLIENTS])],
    ({ rng }) => ({ type: 'reset', chance: 0.05, rng }),
  ),
  proxied('flip-bits', 'bits flip between stores, and between PD members', amongPeers, ({ rng }) => ({
    type: 'flip',
    chance: 0.05,
    rng,
  })),
];
