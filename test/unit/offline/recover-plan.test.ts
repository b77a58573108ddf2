/** Which replica an unsafe recovery chooses, and what it does about merges. */
import { expect, test } from 'vitest';
import { regionId } from '../../../src/base/ids.ts';
import type { Peer } from '../../../src/meta/region.ts';
import { lostMajority, planRecovery, soleVoterRegion, type Survivor } from '../../../src/offline/recover-plan.ts';
import type { RegionFacts } from '../../../src/storage/store-content.ts';
import { isGivenUp, type PendingTakeover } from '../../../src/offline/takeover.ts';
import { type Partly, patch, someRegion, span, stub } from '../../support/stubs.ts';

const replica = (changes: Partly<RegionFacts> = {}, id = 2) =>
  patch(
    stub<RegionFacts>({
      id,
      state: 'normal',
      bad: [],
      local: { region: someRegion({ id: regionId(id), range: id === 2 ? span('', 'm') : span('m', '') }) },
      raft: { peerId: 11, commit: 20, lastIndex: 20 },
      apply: { truncatedIndex: 10, appliedIndex: 18, commitIndex: 18 },
      log: { count: 10, firstIndex: 11, lastIndex: 20, lastTerm: 6, gaps: [], termDrops: [] },
    }),
    changes,
  );
const survivor = (storeId: number, regions: RegionFacts[], more: Partial<Survivor> = {}): Survivor => ({
  directory: 'd',
  ident: { clusterId: 7n, storeId },
  regions,
  tails: new Map(),
  takeovers: new Map(),
  recovered: new Set(),
  ...more,
});
const peersOf = (...roles: Peer['role'][]) => roles.map((role, i) => stub<Peer>({ id: 11 + i, storeId: 1 + i, role }));
const plan = (regions: RegionFacts[], more?: Partial<Survivor>, epochAhead = 0) =>
  planRecovery([survivor(1, regions, more)], { lostStores: new Set([2, 3]), epochAhead });
const actions = (...args: Parameters<typeof plan>) =>
  plan(...args).regions.map(({ action }) =>
    action.type === 'refused'
      ? action.code
      : action.type === 'start-first' && action.commitsLog
        ? `commit ${action.commitsTo?.index ?? 'all'}`
        : action.type,
  );
const merging = (commit = 18): Partly<RegionFacts> => ({
  state: 'merging',
  local: { mergeState: { commit, target: someRegion({ id: regionId(3) }) } },
});
const TAKEOVER: PendingTakeover = { sourceId: 2, commit: 18, before: { index: 19, term: 6 }, isFirstChange: true };

test.each<[Peer['role'][], boolean]>([
  [['voter', 'voter', 'voter'], false],
  [['voter', 'voter', 'learner'], true],
  [['learner', 'voter'], false],
  [['incoming-voter', 'voter'], true],
  [['demoting-voter', 'voter'], true],
  [['voter', 'voter', 'incoming-voter', 'demoting-voter'], false],
])('without the first of %j, the majority is lost: %s', (roles, expected) => {
  expect(lostMajority(someRegion({ peers: peersOf(...roles) }), new Set([1]))).toBe(expected);
});

test.each<[Peer['role'][], number]>([
  [['voter'], 14],
  [['voter', 'voter', 'voter'], 15],
  [['learner', 'voter', 'voter'], 16],
])('the first of %j continues with the confVer %i', (roles, confVer) => {
  const peers = peersOf(...roles);
  expect(soleVoterRegion(someRegion({ peers }), peers[0]!, 10)).toMatchObject({
    peers: peersOf('voter'),
    epoch: { confVer, version: 15 },
  });
});

test.each<[Partly<RegionFacts>, number]>([
  [{}, 1],
  [{ log: { lastTerm: 7, lastIndex: 19 } }, 2],
  [{ log: { lastIndex: 21 }, apply: { appliedIndex: 17 } }, 2],
  [{ apply: { appliedIndex: 19 } }, 2],
  [{ apply: undefined }, 1],
  [{ log: { lastTerm: 7 }, fence: {} }, 1],
])('if store 2 differs by %j, store %i is chosen, in either order', (changes, storeId) => {
  const local = { region: { peers: peersOf('voter', 'voter', 'voter', 'voter') } };
  const both = [survivor(1, [replica({ local })]), survivor(2, [replica({ local, ...changes })])];
  for (const survivors of [both, both.toReversed()]) {
    expect(planRecovery(survivors, { lostStores: new Set([3, 4]), epochAhead: 0 }).regions).toMatchObject([
      { chosen: { ident: { storeId } }, others: [{ storeId: 3 - storeId }] },
    ]);
  }
});

test('only a region that was recovered before, and still has one replica, is raised again', () => {
  const [one, two] = [peersOf('voter'), peersOf('voter', 'learner')].map((peers) => [
    replica({ local: { region: { peers } } }),
  ]) as [RegionFacts[], RegionFacts[]];
  const recovered = new Set([2]);
  expect(
    [plan(one, { recovered }, 1), plan(one, { recovered }), plan(one, {}, 1), plan(two, { recovered }, 1)].map(
      ({ healthy }) => healthy,
    ),
  ).toEqual([0, 1, 1, 1]);
  expect(
    [18, 20].map((appliedIndex) => plan([replica({ apply: { appliedIndex } })]).regions[0]?.unappliedEntries),
  ).toEqual([2, 0]);
});

const healthy = (epoch: object): Partly<RegionFacts> => ({ local: { region: { peers: peersOf('voter'), epoch } } });

test.each<[Partly<RegionFacts>, Partly<RegionFacts>, string[]]>([
  [{}, { local: { region: { epoch: { version: 6 } } } }, ['recover', 'recover']],
  [{}, { local: { region: { range: span('a', ''), epoch: { version: 6 } } } }, ['Overtaken', 'recover']],
  [{ ...merging(), fence: {} }, healthy({}), ['Fenced']],
  [merging(), {}, ['recover', 'recover']],
  [merging(), { local: { region: { range: span('', '') } } }, ['MergePrepared', 'recover']],
  [merging(), { state: 'applying' }, ['start-first', 'start-first']],
  [merging(), { bad: [{}] }, ['MergePrepared', 'Damaged']],
  [merging(), healthy({}), ['MergePrepared']],
  [merging(), healthy({ confVer: 4 }), ['recover']],
  [merging(), healthy({ confVer: 4, version: 6 }), ['MergePrepared']],
  [{}, { id: 2, state: 'tombstone' }, ['recover']],
  [{}, { ...merging(), id: 2, state: 'tombstone' }, []],
])('a region and its neighbor (%#)', (source, target, expected) => {
  expect(actions([replica(source), replica(target, 3)])).toEqual(expected);
});

test.each<[Partly<RegionFacts>, boolean, string[]]>([
  [merging(), true, ['start-first', 'commit all']],
  [{ apply: { appliedIndex: 17 } }, true, ['start-first', 'commit all']],
  [{ apply: undefined }, true, ['Damaged', 'commit all']],
  [{}, true, ['recover', 'recover']],
  [merging(12), true, ['recover', 'recover']],
  [{}, false, ['recover', 'commit 19']],
  [{ state: 'tombstone' }, true, ['recover']],
])(
  'a merge in the log of the target is committed unless the source has abandoned it (%#)',
  (source, isFirstChange, expected) => {
    expect(
      actions([replica(source), replica({}, 3)], {
        tails: new Map([[3, new Set(['commit-merge'] as const)]]),
        takeovers: new Map([[3, [{ ...TAKEOVER, isFirstChange }]]]),
      }),
    ).toEqual(expected);
  },
);

test('any live replica of the source can show that a merge was abandoned', () => {
  const gone = { state: 'tombstone' } as const;
  const pairs = [
    [merging(), merging()],
    [merging(), gone],
    [merging(), {}],
    [gone, merging()],
  ];
  expect(
    pairs.map((pair) =>
      isGivenUp(
        TAKEOVER,
        1,
        pair.map((one, i) => ({ storeId: 1 + i, facts: replica(one) })),
      ),
    ),
  ).toEqual([false, false, true, true]);
});
