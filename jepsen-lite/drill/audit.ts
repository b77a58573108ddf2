/** Compares the tables of the shop with the orders that were sent. It reads the keys itself, and not through the shop. */
import { all, arrayKey, type Braid, json } from '../../src/index.ts';
import type { SentOrder } from './traffic.ts';

type Rows<V> = readonly { readonly key: readonly unknown[]; readonly value: V }[];

/** All tables as of one timestamp. */
export interface Tables {
  /** The keys are the customer, the date and the id. */
  readonly orders: Rows<{ readonly cents: number }>;
  /** The keys of these two are the customer and the id. */
  readonly dates: Rows<number>;
  readonly invoices: Rows<number>;
  readonly balances: Rows<number>;
  readonly unbilled: Rows<string>;
}

export async function readTables(db: Braid): Promise<Tables> {
  await using snapshot = await db.snapshot();
  const read = <V>(name: string): Promise<Rows<V>> =>
    snapshot
      .use(db.sub(['shop', name]).withCodec({ key: arrayKey(), value: json<V>() }))
      .scan(all())
      .toArray();
  return {
    orders: await read('orders'),
    dates: await read('order-dates'),
    invoices: await read('invoices'),
    balances: await read('balances'),
    unbilled: await read('unbilled'),
  };
}

const byId = <V>(rows: Rows<V>): Map<string, Rows<V>[number]> =>
  new Map(rows.map((row) => [String(row.key.at(-1)), row]));

/** Returns those of the orders that exist and still wait for billing. */
export function awaitingBills(ids: readonly string[], tables: Tables): readonly string[] {
  const [orders, invoices, unbilled] = [byId(tables.orders), byId(tables.invoices), byId(tables.unbilled)];
  return ids.filter((id) => orders.has(id) && !invoices.has(id) && !unbilled.has(id));
}

/** @param required the ids of the orders that must exist and be billed. Any other order that was sent may be missing, but only as a whole. */
export function problemsOf(
  sent: ReadonlyMap<string, Pick<SentOrder, 'customer' | 'cents'>>,
  required: readonly string[],
  tables: Tables,
): string[] {
  const [orders, dates, invoices] = [byId(tables.orders), byId(tables.dates), byId(tables.invoices)];
  const problems = tables.unbilled.map(({ key, value }) => `billing gave up on ${String(key.at(-1))}: ${value}`);
  const check = (isRight: boolean, problem: string): void => void (isRight || problems.push(problem));
  for (const row of tables.orders) {
    const id = String(row.key.at(-1));
    const { customer, cents } = sent.get(id) ?? {};
    check(orders.get(id) === row, `order ${id} exists more than once`);
    check(row.key[0] === customer && row.value.cents === cents, `order ${id} was not sent like this`);
    check(dates.get(id)?.value === Number(row.key[1]), `order ${id} is not indexed`);
  }
  for (const id of required) {
    check(orders.has(id), `the acknowledged order ${id} is missing`);
    check(!orders.has(id) || invoices.has(id), `order ${id} is not billed`);
  }
  for (const id of dates.keys()) {
    check(orders.has(id), `the index lists the missing order ${id}`);
  }
  const owed = new Map<unknown, number>(tables.balances.map(({ key }) => [key[0], 0]));
  for (const { key, value } of tables.invoices) {
    check(orders.get(String(key[1]))?.value.cents === value, `the invoice of ${String(key[1])} matches no order`);
    owed.set(key[0], (owed.get(key[0]) ?? 0) + value);
  }
  for (const [customer, cents] of owed) {
    const balance = tables.balances.find(({ key }) => key[0] === customer)?.value;
    check(balance === cents, `the balance of ${String(customer)} is ${balance}, but the invoices add up to ${cents}`);
  }
  return problems;
}
