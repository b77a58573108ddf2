/** Generates weeks with office hours, nightly backups and growing tenants for the model of PD, and measures what placement does. */
import { sumOf } from '../../../src/base/sum.ts';
import { GIB, MIB } from '../../../src/base/units.ts';
import { createRng } from '../../../src/env/rng.ts';
import { withPlacementDefaults } from '../../../src/pd/defaults.ts';
import { numbered } from '../../support/stubs.ts';
import { AffinityWorld, type Area, HOUR, type Load, MINUTE } from './affinity-world.ts';
import { SMALL_REGIONS } from './world.ts';

const DAY = 24 * HOUR;
const [ACCOUNTS, EVENTS]: [Area, Area] = [
  [100_000, 200_000],
  [950_000, 960_000],
];
const GROUP = { tasks: 4, changesPerTask: 2_000 } as const;

export interface Calendar {
  readonly seed: number;
  readonly stores: number;
  readonly splitBytes: number;
  readonly tenants: number;
  /** The least and the greatest final size of a tenant. */
  readonly tenantBytes: readonly [number, number];
  /** Transactions use these keys together. A job overwrites them during each backup. */
  readonly accountBytes: number;
  /** The small table of events keeps so many tasks of the group busy. */
  readonly eventTasks: number;
  /** The first day, where 0 is Monday. */
  readonly weekday: number;
  readonly days: number;
  /** The tenants grow during the office hours of so many days, from this share of their size. */
  readonly growingDays: number;
  readonly initialShare: number;
  readonly officeMs: number;
}

export interface Outcome {
  /** The share of the tenants' and the accounts' commits. */
  readonly plainShare: number;
  /** The same from the second day on. */
  readonly laterPlainShare: number;
  /** The tenants below half a region that a split has cut, whether a store or PD chose its key. */
  readonly cutTenants: number;
  /** The boundaries that a split has made near one that a merge had removed, from the second day on. */
  readonly returned: readonly string[];
  /** The most regions that the accounts had at night, and during a backup. */
  readonly accountRegions: { readonly atNight: number; readonly inBackup: number };
  /** The bytes that were copied from the day after the end of the growth, as a share of the data. */
  readonly copiedShare: number;
  /** The greatest lag of the group from the second day on. */
  readonly lagMs: number;
  readonly regions: number;
}

export const FORTNIGHT: Calendar = {
  seed: 1,
  stores: 6,
  splitBytes: 256 * MIB,
  tenants: 200,
  tenantBytes: [MIB, 100 * MIB],
  accountBytes: 1.3 * GIB,
  eventTasks: 2,
  weekday: 0,
  days: 15,
  growingDays: 5,
  initialShare: 0.1,
  officeMs: 8 * HOUR,
};

/** Returns a Thursday to a Monday with short office hours. */
export function drawCalendar(seed: number): Calendar {
  const rng = createRng(seed);
  const splitBytes = rng.pick([64, 256]) * MIB;
  return {
    seed,
    stores: rng.pick([3, 4, 6, 9]),
    splitBytes,
    tenants: 40,
    // Among smaller tenants, even a poor choice of split keys often finds an edge every time.
    tenantBytes: [splitBytes / 8, (5 * splitBytes) / 8],
    accountBytes: rng.pick([1.1, 1.3]) * GIB,
    eventTasks: rng.pick([1.5, 2]),
    weekday: 3,
    days: 5,
    growingDays: 1,
    initialShare: 0.6,
    officeMs: rng.pick([30, 60]) * MINUTE,
  };
}

export function runCalendar(calendar: Calendar): Outcome {
  const { seed, tenantBytes, officeMs, growingDays, initialShare, splitBytes } = calendar;
  const rng = createRng(seed);
  const world = new AffinityWorld(
    splitBytes === 64 * MIB ? SMALL_REGIONS : withPlacementDefaults({}),
    seed,
    calendar.stores,
  );
  const tenants = numbered(calendar.tenants, (i) => {
    const finalBytes = tenantBytes[0] + rng.float() * (tenantBytes[1] - tenantBytes[0]);
    const area: Area = [300_000 + 1_000 * i, 301_000 + 1_000 * i];
    // Few tenants are busy enough for an affinity.
    return {
      area,
      finalBytes,
      bytes: finalBytes * initialShare,
      keysPerSecond: rng.chance(0.03) ? 100 : 1 + rng.below(10),
    };
  });
  const accounts = { area: ACCOUNTS, bytes: calendar.accountBytes, oldBytes: calendar.accountBytes };
  world.data.push(accounts, ...tenants, { area: EVENTS, bytes: 8 * MIB });
  [world.splitBytes, world.group] = [splitBytes, GROUP];
  const office: Load[] = [
    { areas: [ACCOUNTS, ACCOUNTS], keysPerSecond: 400 },
    ...tenants.map(
      ({ area, keysPerSecond }): Load => ({
        areas: [area, area],
        keysPerSecond,
        drawn: keysPerSecond < 100 ? 2 : 16,
      }),
    ),
    { areas: [EVENTS], keysPerSecond: calendar.eventTasks * GROUP.changesPerTask, kind: 'put' },
  ];
  const commits: { day: number; all: number; plain: number }[] = [];
  const accountRegions = { atNight: 0, inBackup: 0 };
  const cut = new Set<Area>();
  let [lagMs, copiedBefore, seenChanges] = [0, 0, 0];
  const growingSteps = (growingDays * officeMs) / 20_000;
  const pass = (ms: number, loads: readonly Load[], stepMs: number, afterStep: () => void): void => {
    world.loads = loads;
    for (let left = ms; left > 0; left -= stepMs) {
      world.run(1, undefined, Math.min(left, stepMs));
      for (const { place } of world.changes.slice(seenChanges).filter(({ type }) => type === 'split')) {
        tenants
          .filter(({ area, bytes }) => area[0] < place && place < area[1] && bytes < splitBytes / 2)
          .forEach(({ area }) => cut.add(area));
      }
      seenChanges = world.changes.length;
      afterStep();
    }
  };
  world.run(10 * MINUTE);
  const beganMs = world.time.nowMs;
  for (let day = 0; day < calendar.days; day++) {
    const isOpen = (calendar.weekday + day) % 7 < 5;
    const noteAccounts = (when: keyof typeof accountRegions) => (): void =>
      void (accountRegions[when] = Math.max(
        accountRegions[when],
        world.regionsIn([ACCOUNTS[0] + 2_000, ACCOUNTS[1] - 2_000]),
      ));
    copiedBefore = day <= growingDays + 1 ? world.copiedBytes : copiedBefore;
    pass(isOpen ? officeMs : 0, office, 20_000, () => {
      tenants.forEach(
        (one) => (one.bytes += day < growingDays ? ((1 - initialShare) * one.finalBytes) / growingSteps : 0),
      );
      commits.push({ day, ...world.commits() });
      lagMs = day === 0 ? 0 : Math.max(lagMs, ...world.lagsMs.values());
    });
    // The backup follows soon, so that it also meets an affinity that a timer would end later.
    pass(10 * MINUTE, [], MINUTE, () => {});
    world.isBackingUp = true;
    pass(40 * MINUTE, [{ areas: [ACCOUNTS], keysPerSecond: 500, kind: 'put' }], 2 * MINUTE, noteAccounts('inBackup'));
    world.isBackingUp = false;
    if (rng.chance(0.5)) {
      world.restart();
    }
    pass(beganMs + (day + 1) * DAY - world.time.nowMs, [], 15 * MINUTE, noteAccounts('atNight'));
  }
  const merges = world.changes.filter(({ type }) => type === 'merge');
  // A store does not split at exactly the old key, so any nearby one counts.
  const isNear = (a: number, b: number): boolean => Math.abs(a - b) < (a < ACCOUNTS[1] ? 5_000 : 500);
  const returned = world.changes
    .filter(({ type, atMs }) => type === 'split' && atMs > beganMs + DAY)
    .filter((split) => merges.some(({ place, atMs }) => atMs < split.atMs && isNear(place, split.place)))
    .map(({ place, atMs, cause = 'PD' }) => `${place} on day ${((atMs - beganMs) / DAY).toFixed(2)} by ${cause}`);
  const plainShareOf = (steps: typeof commits): number =>
    sumOf(steps, ({ plain }) => plain) / sumOf(steps, ({ all }) => all);
  return {
    plainShare: plainShareOf(commits),
    laterPlainShare: plainShareOf(commits.filter(({ day }) => day > 0)),
    cutTenants: cut.size,
    returned,
    accountRegions,
    copiedShare: (world.copiedBytes - copiedBefore) / sumOf(world.data, ({ bytes }) => bytes),
    lagMs,
    regions: world.regions.size,
  };
}
