/** Plain calls in regions that have transactions, against the same data in regions that have none. */
import { openScratch } from './braid.ts';
import { measure, ratioRow, textOf } from './compare.ts';
import { type Context, untilQuiet } from './context.ts';
import type { Row } from './rows.ts';

/** This many evenly spaced keys reach every region. */
const PROBES = 1_000;

export async function* versionedPart(context: Context): AsyncIterable<Row> {
  const { data } = context;
  await using versioned = await openScratch(context, 'copy');
  await using plain = await openScratch(context, 'copy');
  const sides = [
    { label: 'versioned', target: versioned, data },
    { label: 'plain', target: plain, data },
  ];
  const probes = Array.from({ length: PROBES }, (_, i) => data.key(Math.floor((i * data.settings.keys) / PROBES)));
  // Puts come first, so that the gets find key states.
  for (const workload of ['put', 'get'] as const) {
    await untilQuiet(context);
    for (const clients of [256, 64]) {
      // A region stays versioned for minutes after its last transaction.
      await versioned.db.transaction((tx) => tx.getMany(probes));
      const load = { workload, clients };
      const series = await measure(context, load, sides);
      yield ratioRow(`${textOf(load)}, versioned regions against plain ones`, series, { atLeast: 0.5 });
    }
  }
}
