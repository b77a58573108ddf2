/** Cases of the profile `features`. Each seed chooses every feature independently, so that all pairs of features meet. */
import { createRng } from '../../../src/env/rng.ts';
import type { SimCase } from '../case.ts';
import { drawActions, inTimeOrder } from '../nemesis/faults.ts';
import { CALM_MS } from '../profiles/real-pd.ts';
import { drawTxnCase } from '../transactions/case.ts';

/** The chance that a history has each feature. */
const CHANCES = {
  /** Keys that expire together: `auctions.ts`. */
  auction: 0.6,
  /** Renewals just before an expiry: `renewals.ts`. */
  renewal: 0.5,
  /** Items that take the expiry of their cart: `carts.ts`. */
  expiryOf: 0.4,
  /** Additions to totals in other regions: `sales.ts`. */
  sales: 0.3,
  /** A TiKV client reads snapshots: `orders.ts`. */
  tikv: 0.3,
  watch: 0.4,
  archive: 0.4,
  /** PD is 10 to 40 ms away from the stores. */
  'far-pd': 0.5,
  'suspend-pd': 0.25,
  /** Scans and gets go to followers. */
  followers: 0.5,
  /** A region gets another leader at about the time at which its keys expire. */
  handover: 0.5,
  /** Disks write slowly, so that writes are in flight for long. */
  'slow-disks': 0.5,
} as const;

export type Feature = keyof typeof CHANCES;

/** Regions split only at these prefixes, so the keys with one prefix are always in one region. */
export const PREFIXES: readonly string[] = ['m0', 'm1', 'm2'];

const DURATION_MS = 700;

export function drawFeaturesCase(seed: number): SimCase {
  const { config, schedule } = drawTxnCase(seed, CALM_MS + DURATION_MS);
  const rng = createRng(seed).fork('case-features');
  const features = (Object.keys(CHANCES) as Feature[]).filter((name) => rng.fork(name).chance(CHANCES[name]));
  // A fault can stop a region for most of such a short history, so a third of them have none.
  const faults = rng.chance(1 / 3) ? [] : schedule.map((action) => ({ ...action, atMs: action.atMs - CALM_MS }));
  const pace = { meanActionMs: [300, 500], faultMs: [100, 170], calmMs: 0 } as const;
  const suspensions = drawActions({ 'suspend-pd': 1 }, pace, DURATION_MS, rng.fork('suspensions'));
  return {
    seed,
    profile: 'features',
    config: {
      ...config,
      features,
      durationMs: DURATION_MS,
      clients: 1,
      delayMs: [0.1, rng.pick([1, 1, 3])],
      regionsMax: PREFIXES.length,
      splitPoints: PREFIXES.slice(1),
      splitAtStart: rng.pick([1, 3]),
      transactions: { ...config.transactions!, groups: [], isWatched: false, lateWatchMs: undefined, deathChance: 0 },
    },
    schedule: inTimeOrder(faults, features.includes('suspend-pd') ? suspensions : []),
  };
}
