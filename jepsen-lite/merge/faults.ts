/**
 * Faults that hit a store at one phase of a merge. Read this file first.
 *
 * ```text
 * arrange a pair ─▶ set the holds ─▶ merge ─▶ the victim reports the phase ─▶ outage begins ─▶ release the holds
 *                                     record each store's path ◀─ the merge ends ◀─ outage ends ◀─┘
 * ```
 */
import { readFileSync } from 'node:fs';
import { setTimeout as wait } from 'node:timers/promises';
import type { HoldPoints } from '../../src/env/real/failpoint-holds.ts';
import { MERGE_PATH_MESSAGE, type MergePathFields } from '../../src/meta/merge-path.ts';
import { PHASE_POINTS } from '../../src/testing/merges.ts';
import { logFileOf } from '../cluster/logs.ts';
import type { Member } from '../cluster/member.ts';
import { type Effect, type Fault, namesOf, type Strike } from '../faults/fault.ts';
import { bothWays, CLIENTS } from '../network/network.ts';
import { demand, within } from '../run/waiting.ts';
import { hasAffinities } from '../workloads/transactions/affinity.ts';
import { type Aim, AIMS, type MergePhase, type Outage, OUTAGES, PHASES } from './coverage.ts';
import { arrangePair, type Pair, splitAt } from './pair.ts';
import { LOG_LIMIT_KIB } from './plan.ts';

const POINTS: Readonly<Record<MergePhase, HoldPoints>> = {
  ...PHASE_POINTS,
  snapshot: { pauseAt: 'snapshot::before-install' },
};
const ROLES = ["the source's leader", "the target's leader", 'a follower'] as const;

/** After this time, an attempt has missed its phase and is repeated. */
const REACH_LIMIT_MS = 20_000;
/** A source refuses to merge without a store that lacks one of its admin entries, and waiting longer does not help. */
const MERGE_WITHOUT_LIMIT_MS = 5000;
/** PD starts an automatic merge within this time, unless something is in its way. */
const AUTOMATIC_START_MS = 5000;
const GAP_ENTRIES = 3;
/** Together, these entries are twice the size limit of a log. */
const TRUNCATING_ENTRIES = 8;
const TRUNCATING_ENTRY_BYTES: number = (2 * LOG_LIMIT_KIB * 1024) / TRUNCATING_ENTRIES;
/** Within this time, a leader proposes the admin entries that are due, such as a truncation of its log. */
const PERIODIC_WORK_MS = 1200;
/** Most outages outlast an election. */
const OUTAGE_MS = [1000, 2500] as const;

const needsLag = (phase: MergePhase): boolean => phase === 'catch-up' || phase === 'snapshot';

/** Returns a function that gives the path that a store has logged since this call. */
function watchPaths({ cluster }: Strike, pair: Pair): (store: Member) => MergePathFields | undefined {
  const logOf = ({ name }: Member): string => readFileSync(logFileOf(cluster.directory, name), 'utf8');
  const offsets = new Map(pair.stores.map((store) => [store, logOf(store).lastIndexOf('\n') + 1]));
  return (store) =>
    logOf(store)
      .slice(offsets.get(store))
      .split('\n')
      .slice(0, -1)
      .filter((line) => line.includes(MERGE_PATH_MESSAGE))
      .map((line) => JSON.parse(line) as MergePathFields)
      .find(({ source }) => source === pair.source.id);
}

/** Lets PD start one merge for the affinity. Returns false if it starts none, or one in the other direction. */
async function allowMerge({ admin }: Strike, { source }: Pair): Promise<boolean> {
  const sinceUnixMs = Date.now();
  await demand('the merge checker to start', () => admin.setSwitch('merge-checker', true));
  const operator = await within(AUTOMATIC_START_MS, async () => {
    const running = await admin.operator({ regionId: source.id });
    return (
      running.relatedRegionId !== undefined &&
      running.createdUnixMs !== undefined &&
      running.createdUnixMs >= sinceUnixMs &&
      running
    );
  });
  await demand('the merge checker to stop', () => admin.setSwitch('merge-checker', false));
  return operator?.isMergeSource === true;
}

/** Returns false if PD refuses, for example because a replica has begun to lag. */
const requestMerge = (strike: Strike, pair: Pair): Promise<boolean> =>
  hasAffinities(strike.plan)
    ? allowMerge(strike, pair)
    : strike.admin.mergeRegions({ source: pair.source.id, target: pair.target.id }).then(
        () => true,
        () => false,
      );

/** The operator may have ended already. */
const cancelMerge = ({ admin }: Strike, { target }: Pair): Promise<unknown> =>
  admin.cancelOperator({ regionId: target.id }).catch(() => undefined);

const reaches = async (store: Member, phase: MergePhase, isTooLate: () => boolean): Promise<boolean> => {
  await within(REACH_LIMIT_MS, () => store.hasReached(POINTS[phase]) || isTooLate());
  return store.hasReached(POINTS[phase]);
};

/** Merges while the victim is cut off. The other stores then have no source left that could send it the entries that it lacks. */
async function mergeWithout(strike: Strike, pair: Pair, victim: Member, phase: MergePhase): Promise<boolean> {
  const { cluster, layout } = strike;
  const others = pair.stores.filter((store) => store !== victim);
  const pathOf = watchPaths(strike, pair);
  await wait(PERIODIC_WORK_MS);
  const heal = cluster.network.disturb(bothWays([victim.name], namesOf(others)), { type: 'cut' });
  try {
    await layout.lengthenLog(pair.source, GAP_ENTRIES);
    const isMerged =
      (await requestMerge(strike, pair)) && (await within(MERGE_WITHOUT_LIMIT_MS, () => others.every(pathOf))) === true;
    if (isMerged && phase === 'snapshot') {
      await layout.lengthenLog(pair.target, TRUNCATING_ENTRIES, TRUNCATING_ENTRY_BYTES);
      await wait(PERIODIC_WORK_MS);
    }
    return isMerged;
  } finally {
    heal();
  }
}

/** Starts a merge, and returns whether the victim now waits at the phase. */
async function steer(strike: Strike, pair: Pair, victim: Member, phase: MergePhase): Promise<boolean> {
  const pathOf = watchPaths(strike, pair);
  // A store logs the path `snapshot` before it installs the data.
  const isTooLate = (): boolean => (pathOf(victim)?.path ?? phase) !== phase;
  if (needsLag(phase)) {
    await victim.hold([POINTS[phase]]);
    return (await mergeWithout(strike, pair, victim, phase)) && reaches(victim, phase, isTooLate);
  }
  const holds = phase === 'rollback' ? [POINTS.frozen, POINTS.rollback] : [POINTS[phase]];
  await Promise.all(pair.stores.map((store) => store.hold(holds)));
  if (!(await requestMerge(strike, pair))) {
    return false;
  }
  if (phase === 'rollback' && (await reaches(victim, 'frozen', isTooLate))) {
    await cancelMerge(strike, pair);
    await splitAt(strike, pair.targetKey);
  }
  return reaches(victim, phase, isTooLate);
}

type Injection = (strike: Strike, victim: Member, meanwhile: () => Promise<void>) => Promise<void>;

const INJECTIONS: Readonly<Record<Outage, Injection>> = {
  kill: async (_, victim, meanwhile) => {
    await victim.kill();
    await meanwhile();
    await victim.start();
  },
  pause: (_, victim, meanwhile) => victim.stopWhile(meanwhile),
  stall: async ({ cluster }, victim, meanwhile) => {
    const links = bothWays([victim.name], [...namesOf(cluster.all), CLIENTS]);
    const heal = cluster.network.disturb(links, { type: 'stall' });
    await victim.hold([]);
    await meanwhile();
    heal();
  },
};

const release = (stores: readonly Member[]): Promise<unknown> => Promise.all(stores.map((store) => store.hold([])));

async function strikeAt(strike: Strike, { name, phase, outage }: Aim): Promise<Effect> {
  const { layout, plan, record } = strike;
  const pair = await arrangePair(strike);
  const hits = record.nemesis.filter(({ what, hadEffect }) => what === name && hadEffect).length;
  const turn = plan.seed + hits + PHASES.indexOf(phase) + OUTAGES.indexOf(outage);
  const role = needsLag(phase) ? ROLES.indexOf('a follower') : turn % ROLES.length;
  const victim = pair.stores[role] as Member;
  const pathOf = watchPaths(strike, pair);
  const atMs = record.nowMs();
  if (!(await steer(strike, pair, victim, phase))) {
    await release(pair.stores);
    await cancelMerge(strike, pair);
    return false;
  }
  await INJECTIONS[outage](strike, victim, async () => {
    strike.hit(victim.name);
    await release(pair.stores.filter((store) => store !== victim));
    await strike.hold(...OUTAGE_MS);
  });
  await release([victim]);
  await demand(
    `the merge of region ${pair.source.id} to end after a ${outage} at the phase ${phase}`,
    () => pair.stores.every((store) => store === victim || pathOf(store)),
    plan.firstSuccessMs,
  );
  const isMerged = pair.stores.every((store) => pathOf(store)?.path !== 'rollback');
  record.did({
    atMs,
    what: 'merge',
    target: `region ${pair.source.id} into ${pair.target.id}`,
    result: isMerged ? 'success' : 'rolled back',
    tookMs: record.nowMs() - atMs,
    hadEffect: isMerged,
  });
  // The victim logs no path if a snapshot takes it past a whole attempt, so its recovery is judged by the regions.
  await within(REACH_LIMIT_MS, () => pathOf(victim));
  await layout.calm();
  if (outage === 'kill') {
    // The next change of these regions would overwrite a record that the merge has stored wrongly.
    await victim.kill();
    await victim.start();
    await layout.compared(Date.now());
  }
  const paths = pair.stores.flatMap((store) => {
    const logged = pathOf(store);
    return logged === undefined ? [] : [{ ...logged, store: store.name }];
  });
  for (const { store, source, target, path, entries, missing } of paths) {
    record.note({ type: 'merge-path', store, source, target, path, entries, missing });
  }
  return `hit ${ROLES[role]}; ${paths
    .map(({ store, path }) => `${store} ${path}`)
    .toSorted()
    .join(', ')}`;
}

export const MERGE_FAULTS: readonly Fault[] = AIMS.map((aim) => ({
  name: aim.name,
  about: `a ${aim.outage} of a store whose merge is at the phase ${aim.phase}`,
  needs: ['proxies'],
  strike: (strike) => strikeAt(strike, aim),
}));
