/** Reads the files of large values against their checksums. Dead values count, too: they tell of the same disk. */
import { MIB } from '../../../base/units.ts';
import { unseal } from '../../checksum.ts';
import type { ValueContext } from './evacuate.ts';
import { allValues, inSteps, readLists } from './lists.ts';

/** Runs a read in such a way that no file goes meanwhile. */
export type Reading = <T>(body: () => Promise<T>) => Promise<T>;

/** Newest first. Yields the bytes of each step, and holds nothing between steps. */
export async function* verifyValues(
  ctx: Pick<ValueContext, 'database' | 'files'>,
  reading: Reading,
): AsyncGenerator<number> {
  const { lengths, readers } = ctx.files;
  for (const file of [...lengths.keys()].toReversed()) {
    const lists = await reading(() => readLists(ctx.database, file));
    for (const step of inSteps(allValues(lists), MIB)) {
      const sealed = await reading(async () => (lengths.has(file) ? readers.readMany(step) : []));
      yield sealed.reduce((sum, bytes, i) => sum + unseal(step[i]?.key as Uint8Array, bytes).length, 0);
    }
  }
}
