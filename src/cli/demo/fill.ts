/** What is there before the demo begins to move: rows, a dozen regions, Partitions and an Assignment. */
import { equalBytes, utf8 } from '../../base/bytes.ts';
import { rangeContains } from '../../base/key-range.ts';
import type { AdminClient } from '../../client/admin/admin.ts';
import type { Braid } from '../../client/kv/kv.ts';
import { finish } from './reshape.ts';
import { DEMO_PREFIX, type Kind, keyOf, prefixOf, ROWS, write } from './shop.ts';

/** Written last: a start that was interrupted fills again, a later one leaves things as they have become. */
const FILLED = `${DEMO_PREFIX}filled`;
const BATCH = 500;
const KINDS = Object.keys(ROWS) as Kind[];
const STOCK_MIDDLE = keyOf('stock', ROWS.stock / 2);
const STOCK_END = `${DEMO_PREFIX}stock0`;

const BORDERS = [
  ...KINDS.map(prefixOf),
  keyOf('customer', 1_000),
  ...[1_000, 3_000, 4_000, 5_500, 7_000].map((n) => keyOf('order', n)),
  STOCK_MIDDLE,
  STOCK_END,
];

async function cut(admin: AdminClient, lastKey: string): Promise<void> {
  const keys = BORDERS.filter((key) => key <= lastKey)
    .toSorted()
    .map(utf8);
  for (const { id, range } of (await admin.regions()).regions) {
    const inside = keys.filter((key) => rangeContains(range, key) && !equalBytes(range.start, key));
    if (inside.length > 0) {
      await finish(admin, admin.splitRegion(id, inside, { reason: 'regions for the demo shop' }));
    }
  }
}

export async function fill(db: Braid, admin: AdminClient): Promise<void> {
  if (await db.has(FILLED)) {
    return;
  }
  for (const [at, kind] of KINDS.entries()) {
    for (let from = 0; from < ROWS[kind]; from += BATCH) {
      await write(
        db,
        kind,
        Array.from({ length: BATCH }, (_, i) => from + i),
      );
    }
    // A split measures its regions. So few rows would not cause another measurement if they came after it.
    const next = KINDS[at + 1];
    await cut(admin, next === undefined ? STOCK_END : prefixOf(next));
  }
  await db.put(FILLED, 'delete this key to make the next start write the demo rows again');
}

/** Names the products, and the stock in two halves that an Assignment then makes one. */
export async function declare(admin: AdminClient): Promise<void> {
  const names = (await admin.documents.list({})).documents.map(({ metadata }) => metadata.name);
  const pods = (await admin.stores()).flatMap(({ labels, state }) => (state === 'up' ? (labels['name'] ?? []) : []));
  const partition = (name: string, start: string, end: string, primary: string | undefined): object => ({
    kind: 'Partition',
    metadata: { name },
    spec: { range: { start, end }, primary },
  });
  if (!names.includes('demo-products')) {
    await admin.documents.apply([
      partition('demo-products', prefixOf('product'), prefixOf('stock'), pods[0]),
      partition('demo-stock-1', prefixOf('stock'), STOCK_MIDDLE, pods.at(-1)),
      partition('demo-stock-2', STOCK_MIDDLE, STOCK_END, pods.at(-1)),
      {
        kind: 'Assignment',
        metadata: { name: 'demo-one-stock' },
        spec: {
          type: 'InWorkerMerge',
          mergeParams: { partitions: ['demo-stock-1', 'demo-stock-2'], mergedName: 'demo-stock' },
        },
      },
    ]);
  }
}
