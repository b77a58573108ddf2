/**
 * Callers sell different products, and add each sale to totals in other regions.
 *
 *   F5  In every transaction, each total is the sum of the sales of all products, which include every acknowledged one.
 */
import { WorldError } from '../world-error.ts';
import { PREFIXES } from './case.ts';
import { type Round, unlessFailed } from './workload.ts';

const CALLERS = 3;

export async function sellProducts(round: Round): Promise<void> {
  const { rng, db, other, name } = round;
  const keyIn = (what: string): string => `${rng.pick(PREFIXES)}/${name}/${what}`;
  const totals = Array.from({ length: 1 + rng.below(2) }, (_, n) => keyIn(`total-${n}`));
  const products = Array.from({ length: CALLERS }, (_, n) => keyIn(`product-${n}`));
  const sales = products.map(async (product, n) => {
    await round.sleep(3 * rng.float());
    const selling = (n % 2 === 0 ? db : other).transaction(async (tx) => {
      tx.put(product, ((await tx.get(product)) ?? 0) + 1);
      totals.forEach((total) => tx.add(total));
    });
    return unlessFailed(selling.then(() => true));
  });
  const acknowledged = (await Promise.all(sales)).filter(Boolean).length;
  const found = await unlessFailed(other.transaction((tx) => tx.getMany([...totals, ...products])));
  if (found !== undefined) {
    round.count('totals of sales');
    const sold = found.splice(totals.length).reduce((sum: number, count) => sum + (count ?? 0), 0);
    if (sold < acknowledged || sold > CALLERS || found.some((total) => (total ?? 0) !== sold)) {
      throw new WorldError(
        'F5',
        `${name} has ${sold} sales, ${acknowledged} acknowledged, and the totals ${found.join()}`,
      );
    }
  }
}
