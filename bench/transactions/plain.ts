/** What transactions cost plain calls: in regions that have none, and in versioned regions. */
import { join } from 'node:path';
import { BraidTarget } from '../../src/cli/bench/braid-target.ts';
import { preload } from '../../src/cli/bench/workload.ts';
import { note } from '../report.ts';
import { type Series, ratioRow, textOf } from '../table/compare.ts';
import { dataSet } from '../table/context.ts';
import { measureSides, type Part, startConnected } from './context.ts';
import { ongoingTransactions } from './ongoing.ts';

/** The part `versioned` of `npm run bench -- table` measures the same with the main data set. */
const KEYS = 10_000;
const CLIENTS = [64, 256];

export const plain: Part = async function* (context) {
  const data = dataSet(KEYS);
  // The versioned region has a cluster of its own, so that its old values are not compacted at the cost of the plain one.
  await using current = await startConnected(context);
  await using versioned = await startConnected({
    ...context,
    ...(context.profiles !== undefined && { profiles: join(context.profiles, 'versioned') }),
  });
  await using previous = context.previous === undefined ? undefined : await startConnected(context, context.previous);
  if (previous === undefined) {
    note('the comparison with the previous version is left out; pass --previous');
  }
  const sides = Object.entries({ plain: current, versioned, previous }).flatMap(([label, cluster]) =>
    cluster === undefined ? [] : [{ label, data, target: new BraidTarget(cluster.db) }],
  );
  for (const { target } of sides) {
    await preload(target, data, context.signal);
  }
  for (const workload of ['put', 'get'] as const) {
    for (const clients of CLIENTS) {
      using _ = ongoingTransactions(versioned.db, data);
      const load = { workload, clients };
      const all = await measureSides(
        context,
        sides.map((side) => ({ ...side, ...load })),
      );
      const [without, within, before] = all as [Series, Series, Series?];
      if (before !== undefined) {
        yield ratioRow(`${textOf(load)}, against the previous version`, [without, before], { atLeast: 0.95 });
      }
      yield ratioRow(`${textOf(load)}, in a versioned region against a plain one`, [within, without], { atLeast: 0.5 });
    }
  }
};
