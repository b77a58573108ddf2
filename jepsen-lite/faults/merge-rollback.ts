/** Makes a merge roll back: a failpoint delays its commit, and the target is split meanwhile. */
import { readFileSync } from 'node:fs';
import { fromUtf8, utf8 } from '../../src/base/bytes.ts';
import type { RegionDetails } from '../../src/client/admin/admin-wire.ts';
import { inRange } from '../checker/problem.ts';
import { logFileOf } from '../cluster/logs.ts';
import { within } from '../run/waiting.ts';
import { plainKeys, prefixOf } from '../workloads/keys.ts';
import { type Effect, type Fault, namesOf, type Strike } from './fault.ts';

/** A store checks a merge ten times a second. */
const DELAYED_CHECKS = 30;
const LIMIT_MS = 10_000;
const GENERATIONS = 3;

const rollbacks = ({ cluster }: Strike): number =>
  cluster.stores.flatMap(
    ({ name }) => readFileSync(logFileOf(cluster.directory, name), 'utf8').match(/merge rolled back/g) ?? [],
  ).length;

/** Regions may be split only at plain keys. */
function splitKeyOf({ plan }: Strike, { range }: RegionDetails): string | undefined {
  const [start, end] = [fromUtf8(range.start), fromUtf8(range.end)];
  return plan.workloads
    .flatMap((name) => Array.from({ length: GENERATIONS }, (_, n) => plainKeys(prefixOf(name, n))).flat())
    .find((key) => key !== start && inRange(key, start, end));
}

/** Takes the next step towards a rollback. The merge may also be one that `churn.ts` has started. */
async function advance(strike: Strike): Promise<void> {
  const { admin, layout, rng } = strike;
  const regions = await layout.look();
  const pairs = regions.flatMap((source, i) =>
    [regions[i - 1], regions[i + 1]].flatMap((target) => {
      const key = target && splitKeyOf(strike, target);
      return target === undefined || key === undefined ? [] : [{ source, target, key }];
    }),
  );
  const prepared = pairs.filter(({ source }) => source.merging);
  if (prepared.length > 0) {
    // PD does not say which neighbor is the target.
    const { target, key } = rng.pick(prepared);
    await admin.cancelOperator({ regionId: target.id }).catch(() => {});
    await admin.splitRegion(target.id, [utf8(key)]);
  } else if (pairs.length > 0) {
    const { source, target } = rng.pick(pairs);
    await admin.mergeRegions({ source: source.id, target: target.id });
  }
}

async function rollBackMerge(strike: Strike): Promise<Effect> {
  const { stores } = strike.cluster;
  await Promise.all(stores.map((store) => store.kill()));
  strike.hit(namesOf(stores).join(' '));
  const before = rollbacks(strike);
  await Promise.all(
    stores.map((store) => store.start({ BRAID_FAILPOINTS: `merge::before-commit=pause*${DELAYED_CHECKS}` })),
  );
  await strike.layout.calm();
  const isRolledBack = await within(LIMIT_MS, () => rollbacks(strike) > before || advance(strike).then(() => false));
  return isRolledBack === true && 'a prepared merge was rolled back';
}

export const MERGE_ROLLBACK: Fault = {
  name: 'merge-rollback',
  about: 'all stores restart, and then the target of a prepared merge is split',
  strike: rollBackMerge,
};
