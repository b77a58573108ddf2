/**
 * Writers, an old process, a backfill, a drop, expiry, splits and merges run together. Each query must equal a filter over all
 * records of the same transaction.
 */
import { expect, test } from 'vitest';
import { createRng } from '../../src/env/rng.ts';
import { all, arrayKey, type Braid, BraidError, DELETE, json, prefix, within } from '../../src/index.ts';
import { table } from '../../src/table/index.ts';
import { bySoak } from '../support/depth.ts';
import { numbered } from '../support/stubs.ts';
import { CalmCluster } from './calm-cluster.ts';

interface Item {
  readonly code: number;
  readonly tags: readonly string[];
  readonly size: number;
}

const IDS = 40;
const TAGS = ['a', 'ab', 'b'];
const CODECS = { key: arrayKey('integer'), value: json<Item>() };
const code = { types: ['integer'], unique: true, key: (item: Item) => [item.code] as const } as const;
const size = { types: ['integer'], key: (item: Item) => (item.size > 0 ? ([item.size] as const) : undefined) } as const;
const tag = {
  types: ['string', 'integer'],
  key: (item: Item) => item.tags.map((one) => [one, item.size] as const),
} as const;

const viewOf = (db: Braid) => db.sub(['t']).with({ timeoutMs: 60_000 });
const oldIn = (db: Braid) => table(viewOf(db), { ...CODECS, indexes: { code, size } });
const newIn = (db: Braid) => table(viewOf(db), { ...CODECS, indexes: { code, size, tag } });

async function play(calm: CalmCluster, seed: number): Promise<void> {
  const { db, admin } = calm;
  const rng = createRng(seed);
  const other = (await calm.cluster.connect('client-2')).braid;
  const items = newIn(db);
  const seen = new Map<string, number>();
  const note = (what: string): void => void seen.set(what, (seen.get(what) ?? 0) + 1);
  const tolerating = (who: string, codes: readonly string[], call: Promise<unknown>): Promise<void> =>
    call.then(
      () => note(who),
      (error: unknown) => {
        if (!(error instanceof BraidError && codes.includes(error.code))) {
          throw error;
        }
        note(`${who}: ${error.code}`);
      },
    );
  const drawItem = (): Item => ({
    code: rng.below(2 * IDS),
    tags: TAGS.filter(() => rng.chance(0.5)),
    size: rng.below(5),
  });

  function write(client: Braid, target: ReturnType<typeof oldIn>): Promise<unknown> {
    const [id, second, item] = [rng.below(IDS), rng.below(IDS), drawItem()];
    const life = { ttlMs: rng.chance(0.4) ? 50 + rng.below(3_000) : undefined };
    const calls = [
      () => target.put([id], item, life),
      () =>
        target.putMany(
          [
            { key: [id], value: item },
            { key: [second], value: drawItem() },
          ],
          life,
        ),
      () => target.update([id], (old) => ({ ...item, code: old?.code ?? item.code })),
      () => target.update([id], (old) => (item.size === 0 ? DELETE : old && { ...old, code: item.code }), life),
      () => (item.size === 0 ? target.deleteRange(within([id], {})) : target.delete([id])),
      () =>
        viewOf(client).transaction((tx) =>
          Promise.all([
            target.in(tx).put([id], item, life),
            target
              .in(tx)
              .update([id], (old) => ({ ...old!, tags: ['b'] }))
              .catch(() => {}),
          ]),
        ),
    ];
    return calls[rng.below(calls.length)]!();
  }

  async function query(): Promise<void> {
    const [name, least, limit, reverse] = [TAGS[rng.below(3)]!, rng.below(4), 3 + rng.below(20), rng.chance(0.5)];
    const read = await viewOf(db).transaction(async (tx) => {
      const inTx = items.in(tx);
      const records = await inTx.scan(all()).toArray();
      const codes = (await inTx.index('code').page(all(), { limit: IDS })).entries;
      const wanted = within([name], { from: [least] });
      const found = [];
      let cursor: string | undefined;
      do {
        const page = await inTx.index('tag').page(wanted, { limit, cursor, reverse });
        found.push(...page.entries);
        ({ cursor } = page);
      } while (cursor !== undefined && found.length <= IDS);
      return { records, codes, found, count: await inTx.index('tag').count(wanted) };
    });
    const expected = read.records
      .filter(({ value }) => value.tags.includes(name) && value.size >= least)
      .toSorted((a, b) => a.value.size - b.value.size)
      .map((record) => ({ ...record, indexKey: [name, record.value.size] }));
    expect([read.found, read.count]).toEqual([reverse ? expected.toReversed() : expected, expected.length]);
    expect(read.codes).toMatchObject(read.records.toSorted((a, b) => a.value.code - b.value.code));
    // A page of its own fails if its entries and its records come from different states.
    await items.index('tag').page(prefix([name]), { limit, reverse });
  }

  async function reshape(): Promise<void> {
    const { regions } = await admin.regions();
    const at = rng.below(regions.length);
    if (regions.length > 2 && at > 0 && rng.chance(0.7)) {
      await calm.carryOut(admin.mergeRegions({ source: regions[at]!.id, target: regions[at - 1]!.id }));
      return note('merge');
    }
    const places = [
      ['records', rng.below(IDS)],
      ['index', 'code', rng.below(2 * IDS)],
      ['index', 'tag', 'ab', rng.below(5)],
    ];
    const { start: key } = prefix(['t', ...places[rng.below(3)]!]);
    await calm.carryOut(admin.splitRegion((await admin.region({ key })).region.id, [key]));
    note('split');
  }

  let isRunning = true;
  const repeat = async (pauseMs: number, step: () => Promise<unknown>): Promise<void> => {
    for (let steps = 0; steps < 2_000; steps++) {
      await calm.sleep(rng.below(pauseMs));
      if (!isRunning) {
        return;
      }
      await step();
    }
  };
  async function administer(): Promise<void> {
    await calm.sleep(2_000);
    const stop = new AbortController();
    const interrupted = items.index('tag').build({ batchSize: 3, signal: stop.signal, onProgress: () => stop.abort() });
    await tolerating('build', ['Aborted'], interrupted);
    await calm.sleep(1_000);
    await Promise.all([db, other].map((client) => newIn(client).index('tag').build({ batchSize: 3 })));
    await calm.sleep(3_000);
    await items.dropIndex('size');
    expect((await items.index('tag').check({ batchSize: 7 })).problems).toEqual([]);
    await calm.until(async () => seen.has('merge') && seen.has('split'));
    await calm.sleep(1_000);
    isRunning = false;
  }

  await oldIn(db).putMany(numbered(IDS, (id) => ({ key: [id], value: { ...drawItem(), code: id } })));
  await Promise.all([
    administer(),
    ...[db, db, other].map((client) =>
      repeat(300, () => tolerating('write', ['UniqueViolation'], write(client, newIn(client)))),
    ),
    repeat(300, () => tolerating('old write', ['UniqueViolation', 'IndexMismatch'], write(other, oldIn(other)))),
    repeat(300, () => tolerating('query', ['IndexNotReady'], query())),
    repeat(1_500, () => tolerating('reshape', ['Refused', 'OperatorFailed'], reshape())),
  ]);
  await query();
  for (const name of ['code', 'tag'] as const) {
    expect((await items.index(name).check()).problems).toEqual([]);
  }
  expect((await db.count(prefix(['t', 'index', 'size']))).keys).toBe(0);
  const events = [
    'write',
    'write: UniqueViolation',
    'old write',
    'old write: IndexMismatch',
    'query',
    'query: IndexNotReady',
  ];
  expect(events.filter((event) => !seen.has(event))).toEqual([]);
}

test.each(numbered(bySoak(1, 60), (i) => i + 1))('every query equals a filter over all records, with seed %i', (seed) =>
  CalmCluster.run(['m'], (calm) => play(calm, seed), {}, { seed, limitMs: 600_000 }),
);
