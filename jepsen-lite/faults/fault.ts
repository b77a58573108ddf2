/** What a fault is, and what faults share to choose their victims. */
import type { Rng } from '../../src/env/rng.ts';
import type { Member } from '../cluster/member.ts';
import type { Stage } from '../run/stage.ts';
import { demand } from '../run/waiting.ts';

export type Need =
  | 'ledger'
  | 'cuts'
  | 'proxies'
  | 'three PD members'
  | 'consumers'
  | 'tasks'
  | 'transactions'
  | 'archive'
  | 'S3 server'
  | 'old version';

export interface Strike extends Stage {
  readonly rng: Rng;
  /** How often this fault has struck before. */
  readonly round: number;
  /** To be called once, when the fault is in force. From here the time to the first success counts. */
  readonly hit: (target: string) => void;
  /** Waits for a time drawn between the two. */
  readonly hold: (minMs: number, maxMs: number) => Promise<void>;
}

/** What was seen to follow from a strike; false if nothing was. */
export type Effect = string | false;

export interface Fault {
  readonly name: string;
  readonly about: string;
  readonly needs?: readonly Need[];
  /** Faults of different layers may be in force together. One without a layer strikes alone. */
  readonly layer?: 'process' | 'network' | 'clock' | 'people' | 'consumer' | 'storage';
  /** It cannot happen to a cluster twice. */
  readonly isOnce?: boolean;
  /** Breaks something and heals it again. */
  readonly strike: (strike: Strike) => Promise<Effect>;
}

export const namesOf = (members: readonly Member[]): string[] => members.map(({ name }) => name);

/** Variants take turns, so that a few strikes visit all; the seed says which is first. */
export const inTurn = <T>({ plan, round }: Strike, variants: readonly T[]): T =>
  variants[(plan.seed + round) % variants.length] as T;

/** All stores: the leader of some region, then its followers, then the others. */
export function lineUp({ cluster, layout, rng }: Strike): [Member, Member, Member, ...Member[]] {
  const { leader, peers } = rng.pick(layout.regions);
  const rank = ({ storeId }: Member): number =>
    Number(storeId === leader?.storeId) + Number(peers.some((peer) => peer.storeId === storeId));
  return cluster.stores
    .map((store) => ({ store, order: rank(store) + rng.float() }))
    .toSorted((a, b) => b.order - a.order)
    .map(({ store }) => store) as [Member, Member, Member];
}

export const aLeader = (strike: Strike): Member => lineUp(strike)[0];

/** The leader of some region, or as often one of its followers. */
export const aReplica = (strike: Strike): Member => lineUp(strike)[inTurn<0 | 1>(strike, [0, 1])];

export const placementLeader = ({ admin, cluster }: Strike): Promise<Member> =>
  demand('a PD leader', async () => {
    const leader = (await admin.placementMembers()).find(({ isLeader }) => isLeader);
    return cluster.placement.find(({ name }) => name === leader?.name);
  });

/** What depends on these stores; false if nothing does. */
export function stakeOf({ layout }: Strike, stores: readonly Member[]): Effect {
  const held = stores.flatMap(({ storeId }) => layout.heldBy(storeId)).length;
  return (
    held > 0 && `${held} replicas, ${stores.flatMap(({ storeId }) => layout.ledBy(storeId)).length} of them leading`
  );
}
