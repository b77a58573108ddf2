/** Reads of the same data in many small regions, against the regions that default settings create. */
import { cutIntoRegions } from '../regions.ts';
import { mainSet, openScratch, regionCount } from './braid.ts';
import { measure, ratioRow, textOf } from './compare.ts';
import { type Context, untilQuiet } from './context.ts';
import { readIntoPageCache } from './page-cache.ts';
import type { Row } from './rows.ts';
import { openStored } from './stored.ts';

export async function* regionsPart(context: Context): AsyncIterable<Row> {
  const { data } = context;
  await using many = await openScratch(context, 'copy');
  await many.admin.setSwitch('merge-checker', false);
  await cutIntoRegions(many.address, data, context.regions);
  // Every replica measures the new regions.
  await untilQuiet({ ...context, settle: context.wait });
  await using few = await openStored(context, mainSet(context));
  await readIntoPageCache(many.directory);
  await untilQuiet(context);
  const sides = [
    { label: `${await regionCount(many)} regions`, target: many, data },
    { label: `${await regionCount(few.target)} regions`, target: few.target, data },
  ];
  for (const workload of ['get', 'scan'] as const) {
    // The most clients come first, because they teach the client all routes fastest.
    for (const clients of [256, 16, 1]) {
      const load = { workload, clients };
      yield ratioRow(`${textOf(load)}, many regions against few`, await measure(context, load, sides), {
        atLeast: 0.7,
      });
    }
  }
}
