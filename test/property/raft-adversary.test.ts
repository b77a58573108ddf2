/**
 * The adversary against the core: no promise may break, and every planted defect must be noticed. More seeds:
 * `node test/property/raft-adversary-search.ts --seeds 100000`.
 */
import { describe, expect, test } from 'vitest';
import { RAFT_DEFECTS } from '../defects/raft-defects.js';
import { bySoak, firstInCi, soakTest } from '../support/depth.ts';
import { importPlanted } from '../support/planted.ts';
import { forSeeds, seedsOf } from '../support/replay.ts';
import { runSeed } from './raft-adversary.ts';

const ADVERSARY = 'test/property/raft-adversary.ts';

/** Seeds of one ordinary run of the tests, in portions so that a failure names a small range. */
const PORTIONS = bySoak(1, 10);
const SEEDS_PER_PORTION = 700;

/** The search for a planted defect gives up after this many seeds behind the one where it starts. */
const SEARCH_SEEDS = 4000;

/**
 * Where the search starts, for defects that a run from seed 1 on needs long to notice. They stay right as long as the
 * adversary draws its choices in the same order; otherwise the search goes on from there.
 */
const SEARCH_FROM: Readonly<Record<string, number>> = {
  'no-aba-term-check': 7200,
  'no-snapshot-fast-forward': 3200,
  'snapshot-to-inactive': 3050,
  'read-keyed-by-context': 1300,
  'read-without-quorum': 550,
};

/** Defects with no effect that another member or a client could ever see, or too rare here; unit tests cover them. */
const NOT_NOTICED: Readonly<Record<string, string>> = {
  'advance-order-reversed': 'costs term lookups only; the order itself is pinned by the async tests of the members',
  'commit-beyond-message': 'probes end where logs part, so messages that end before a divergent tail are rare',
};

describe('the adversary', () => {
  test.each(Array.from({ length: PORTIONS }, (_, i) => 1 + i * SEEDS_PER_PORTION))(
    'breaks no promise from seed %i on',
    async (from) => {
      const seeds = seedsOf(SEEDS_PER_PORTION, { first: from });
      const sum = { committed: 0, elections: 0, reads: 0, changes: 0, snapshots: 0, crashes: 0 };
      await forSeeds(seeds, (seed) => {
        const report = runSeed(seed);
        expect(report.violation, `seed ${seed}`).toBeUndefined();
        for (const key of Object.keys(sum) as (keyof typeof sum)[]) {
          sum[key] += report[key];
        }
      });
      if (seeds.isChosen) {
        return;
      }
      // A run in which nothing happens would prove nothing.
      expect(sum.committed).toBeGreaterThan(10 * SEEDS_PER_PORTION);
      expect(sum.elections).toBeGreaterThan(SEEDS_PER_PORTION);
      expect(sum.reads).toBeGreaterThan(2 * SEEDS_PER_PORTION);
      expect(sum.changes).toBeGreaterThan(SEEDS_PER_PORTION / 2);
      expect(sum.snapshots).toBeGreaterThan(SEEDS_PER_PORTION / 5);
      expect(sum.crashes).toBeGreaterThan(2 * SEEDS_PER_PORTION);
    },
  );

  test('repeats a seed exactly', () => {
    for (const seed of [3, 17, 99]) {
      expect(runSeed(seed)).toEqual(runSeed(seed));
    }
  });

  test('finds nothing where followers hear of commits late', () => {
    for (let seed = 1; seed <= 200; seed++) {
      expect(runSeed(seed, { isQuiet: true }).violation, `seed ${seed}`).toBeUndefined();
    }
  });

  test('finds nothing when members enter and leave the steady state', async () => {
    const count = bySoak(150, 2_000);
    const seeds = seedsOf(count, { first: 1 });
    const entries = { leader: 0, follower: 0 };
    await forSeeds(seeds, (seed) => {
      const report = runSeed(seed, { usesSteadyState: true });
      expect(report.violation, `seed ${seed}`).toBeUndefined();
      entries.leader += report.steadyLeaderEntries;
      entries.follower += report.steadyFollowerEntries;
    });
    expect(Math.min(entries.leader, entries.follower)).toBeGreaterThan(seeds.isChosen ? -1 : 5 * count);
  });

  soakTest(
    'shows why commit positions travel with votes: without them some group never leaves a joint configuration',
    () => {
      const isStuck = (seed: number): boolean =>
        runSeed(seed, { commitByVote: false }).rule === 'a healed group works again';
      let stuck: number | undefined;
      for (let seed = 1; seed <= SEARCH_SEEDS && stuck === undefined; seed++) {
        stuck = isStuck(seed) ? seed : undefined;
      }
      expect(stuck).toBeDefined();
      expect(runSeed(stuck as number).violation).toBeUndefined();
    },
  );
});

describe('a planted defect is noticed', () => {
  const noticed = RAFT_DEFECTS.map(({ name }) => name).filter((name) => NOT_NOTICED[name] === undefined);
  test.each(firstInCi(3, noticed))('%s', async (defect) => {
    const planted = await importPlanted<{ runSeed: typeof runSeed }>(ADVERSARY, defect);
    const from = SEARCH_FROM[defect] ?? 1;
    let rule: string | undefined;
    for (let seed = from; seed < from + SEARCH_SEEDS && rule === undefined; seed++) {
      ({ rule } = planted.runSeed(seed));
    }
    expect(rule).toBeDefined();
  });
});

describe('a planted defect of the steady state is noticed', () => {
  const defects = [
    'deputy-commits-alone',
    'deputy-acknowledges-early',
    'deputy-takes-any-index',
    'deputy-counts-learners',
    'deputy-commits-at-a-tie',
    'deputy-counts-its-unsynced-log',
    'deputy-calls-unstored-entries-stable',
  ];
  test.each(firstInCi(1, defects))('%s', async (defect) => {
    const planted = await importPlanted<{ runSeed: typeof runSeed }>(ADVERSARY, defect);
    let rule: string | undefined;
    for (let seed = 1; seed <= SEARCH_SEEDS && rule === undefined; seed++) {
      ({ rule } = planted.runSeed(seed, { usesSteadyState: true }));
    }
    expect(rule).toBeDefined();
  });
});

describe('leases under stalled links', () => {
  test('hold', async () => {
    const count = bySoak(200, 6_000);
    const seeds = seedsOf(count, { first: 1 });
    const sum = { leases: 0, elections: 0 };
    await forSeeds(seeds, (seed) => {
      const report = runSeed(seed, { hasLeases: true });
      expect(report.violation, `seed ${seed}`).toBeUndefined();
      sum.leases += report.leases;
      sum.elections += report.elections;
    });
    expect(Math.min(sum.leases / 20, sum.elections)).toBeGreaterThan(seeds.isChosen ? -1 : 2 * count);
  });

  test('the search finds a follower that forgets its promise after a late response', async () => {
    const planted = await importPlanted<{ runSeed: typeof runSeed }>(ADVERSARY, 'late-response-ends-a-promise');
    let rule: string | undefined;
    for (let seed = 1; seed <= SEARCH_SEEDS && rule === undefined; seed++) {
      ({ rule } = planted.runSeed(seed, { hasLeases: true }));
    }
    expect(rule).toBe('a voter keeps its promise');
  });
});

describe('planted defects', () => {
  test('that stay unnoticed here have a reason', () => {
    for (const reason of Object.values(NOT_NOTICED)) {
      expect(reason.length).toBeGreaterThan(40);
    }
  });
});
