/**
 * A bank whose accounts lie far apart, with rows between them that no transaction uses. PD merges a range only after a minute of
 * steady use, so the accounts do not change with the generations. `faults/affinity.ts` moves on to a new bank after each release.
 */
import { notesOf, type RunRecord } from '../../run/record.ts';
import type { Plan } from '../../run/plan.ts';
import { ASIDE, plainKeys, prefixOf } from '../keys.ts';
import type { Turn, Workload } from '../workload.ts';
import type { Actor, TextTransaction, Transactor } from './actor.ts';
import { BANK } from './bank.ts';
import { actorOf, stepOnCluster } from './on-cluster.ts';

const NAME = 'txn-affinity';

export const hasAffinities = ({ workloads }: Plan): boolean => workloads.includes(NAME);

export const AFFINITY_CHANGES = ['affinity-merge', 'affinity-kept', 'affinity-release', 'affinity-split'] as const;
export type AffinityChange = (typeof AFFINITY_CHANGES)[number];

export const affinityChangesOf = (plan: Plan): readonly AffinityChange[] =>
  hasAffinities(plan) ? AFFINITY_CHANGES : [];

const banksOf = (record: RunRecord): string[] => notesOf(record, 'bank').map(({ prefix }) => prefix);

export const nextBank = (record: RunRecord): string => ASIDE + prefixOf(NAME, banksOf(record).length);
export const currentBank = (record: RunRecord): string => banksOf(record).at(-1) as string;

/** PD ignores fewer than 40 keys a second, so each read also asks for this many absent keys. A slow machine then reaches that rate too. */
const ABSENT_KEYS = 56;

function inBank(actor: Actor, prefix: string): Actor {
  const keys = plainKeys(prefix);
  const absent = Array.from({ length: ABSENT_KEYS }, (_, i) => `${keys[i % (keys.length - 1)]}/absent-${i}`);
  const padded = (tx: TextTransaction): TextTransaction => ({
    ...tx,
    getMany: async (wanted) => (await tx.getMany([...wanted, ...absent])).slice(0, wanted.length),
  });
  const transactor: Transactor = {
    ...actor.transactor,
    transact: (work) => actor.transactor.transact((tx) => work(padded(tx))),
  };
  // With `nearKeys`, audits use gets. A scan would also read the rows between the accounts.
  return { ...actor, keys, nearKeys: keys, transactor };
}

export const AFFINITY_WORKLOAD: Workload = {
  name: NAME,
  about: 'transfers keep their total while PD merges their regions, keeps them whole and releases them',
  hasTransactions: true,
  isOptIn: true,
  step: (turn: Turn) =>
    stepOnCluster(turn, { ...BANK, step: (actor) => BANK.step(inBank(actor, currentBank(turn.stage.record))) }),
  readBack: async (turn) => {
    const audits = await Promise.all(
      banksOf(turn.stage.record).map((prefix) => BANK.readAll(inBank(actorOf(turn), prefix))),
    );
    return audits.includes(undefined) ? undefined : audits[0];
  },
};
