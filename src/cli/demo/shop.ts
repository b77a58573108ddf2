/** The rows of the demo: a made-up shop, the same every time, all under one prefix so that no other key is touched. */
import { json } from '../../client/kv/json-codec.ts';
import type { Braid } from '../../client/kv/kv.ts';

export const DEMO_PREFIX = 'demo/';

const CITIES = ['Aarhus', 'Bergen', 'Córdoba', 'Dresden', 'Évora', 'Fez', 'Göteborg', 'Hanoi', 'İzmir', 'Kyiv'];
const NAMES = ['Ada', 'Bao', 'Chiara', 'Dmytro', 'Esra', 'Femi', 'Greta', 'Hiro', 'Inès', 'Jonas', 'Kavya'];
const GOODS = ['tea', 'paper', 'lamp', 'kettle', 'blanket', 'notebook', 'chair', 'clock', 'map'];
const STATES = ['placed', 'paid', 'packed', 'shipped', 'delivered'];

/** Rows of each kind. Writers go round in them, so the demo does not grow however long it runs. */
export const ROWS = { cart: 1_000, customer: 3_000, order: 8_000, product: 1_000, stock: 1_000 } as const;
export type Kind = keyof typeof ROWS;

const nth = (words: readonly string[], n: number): string | undefined => words[n % words.length];

const VALUES: Readonly<Record<Kind, (n: number) => object>> = {
  cart: (n) => ({ goods: [nth(GOODS, n), nth(GOODS, n * 4 + 1)], city: nth(CITIES, n) }),
  customer: (n) => ({ name: nth(NAMES, n), city: nth(CITIES, n * 7), house: 1 + (n % 400), since: 2001 + (n % 23) }),
  order: (n) => ({
    customer: (n * 37) % ROWS.customer,
    goods: nth(GOODS, n),
    count: 1 + (n % 7),
    state: nth(STATES, n),
  }),
  product: (n) => ({ name: `${nth(GOODS, n)} from ${nth(CITIES, n)}`, cents: 199 + ((n * 50) % 9_000) }),
  stock: (n) => ({ left: (n * 13) % 250, warehouse: nth(CITIES, n * 3) }),
};

export const prefixOf = (kind: Kind): string => `${DEMO_PREFIX}${kind}/`;

export const keyOf = (kind: Kind, n: number): string => `${prefixOf(kind)}${String(n % ROWS[kind]).padStart(4, '0')}`;

/** Numbers beyond the last row give other values for the same keys. */
export async function write(db: Braid, kind: Kind, numbers: readonly number[]): Promise<void> {
  const valueOf = (n: number): string => JSON.stringify(VALUES[kind](n + Math.floor(n / ROWS[kind])));
  await db.writeMany(numbers.map((n) => ({ type: 'put', key: keyOf(kind, n), value: valueOf(n) })));
}

/** Moves one item between two rows of the stock in a transaction, so that their sum stays the same. */
export function moveStock(db: Braid, from: number, to: number): Promise<void> {
  const [source, target] = [keyOf('stock', from), keyOf('stock', to)];
  return db.withCodec({ value: json<{ left: number }>() }).transaction(async (tx) => {
    const [giving, taking] = await tx.getMany([source, target]);
    if (source !== target && giving !== undefined && taking !== undefined && giving.left > 0) {
      tx.put(source, { ...giving, left: giving.left - 1 });
      tx.put(target, { ...taking, left: taking.left + 1 });
    }
  });
}
