/**
 * Three versions of a program write to one table, while migrations, a rollback, drops, merging restores, imports, expiry, splits and
 * merges happen. Each query must equal a filter over the stored records of the same transaction, or fail because its index is not ready.
 */
import { expect, test } from 'vitest';
import { z } from 'zod';
import { createBackup, restoreBackup } from '../../src/backup/index.ts';
import { createRng } from '../../src/env/rng.ts';
import { all, arrayKey, type Braid, BraidError, DELETE, json, prefix, within } from '../../src/index.ts';
import { writeRecords } from '../../src/table/bulk.ts';
import { table } from '../../src/table/index.ts';
import { CalmCluster } from '../sim/calm-cluster.ts';
import { bySoak } from '../support/depth.ts';
import { MemoryObjectStore } from '../support/memory-object-store.ts';
import { numbered } from '../support/stubs.ts';

interface Item {
  readonly code: number;
  readonly tags: readonly string[];
  readonly size?: number | undefined;
}

const IDS = 40;
const TAGS = ['a', 'A', 'ab', 'b'];
const KEY = arrayKey('integer');
const code = { fields: { code: 'integer' }, unique: true } as const;
const Sized = z.looseObject({ code: z.number(), tags: z.array(z.string()).readonly(), size: z.number().default(2) });

const viewOf = (db: Braid) => db.sub(['t']).with({ timeoutMs: 60_000 });

/** Each version has the index keys that its declaration of `tag` means. The first lacks that index, and the last has a schema. */
const VERSIONS = [
  { value: json<Item>(), indexes: { code, size: { fields: { size: 'integer' } } }, keysOf: () => [] },
  {
    value: json<Item>(),
    indexes: { code, tag: { fields: { 'tags[]': 'string', size: 'integer' } } },
    keysOf: ({ tags, size }: Item) => (size === undefined ? [] : tags.map((one) => [one, size] as const)),
  },
  {
    value: json({ schema: Sized, encode: (item) => item }),
    indexes: { code, tag: { fields: { 'tags[]': 'lowercase', size: { type: 'integer', default: 2 } } } },
    keysOf: ({ tags, size = 2 }: Item) =>
      [...new Set(tags.map((one) => one.toLowerCase()))].map((one) => [one, size] as const),
  },
] as const;

function itemsOf(db: Braid, version: number) {
  const { value, indexes } = VERSIONS[version] as (typeof VERSIONS)[1];
  return table(viewOf(db), { key: KEY, value, indexes });
}

async function play(calm: CalmCluster, seed: number): Promise<void> {
  const { db, admin } = calm;
  const rng = createRng(seed);
  const other = (await calm.cluster.connect('client-2')).braid;
  const seen = new Set<string>();
  const tolerating = (who: string, codes: readonly string[], call: Promise<unknown>): Promise<unknown> =>
    call.then(
      () => seen.add(who),
      (error: unknown) => {
        if (!(error instanceof BraidError && codes.includes(error.code))) {
          throw error;
        }
        seen.add(`${who}: ${error.code}`);
      },
    );
  /** The schema of the last version refuses to write a record without a size. */
  const drawItem = (version = 0): Item => ({
    code: rng.below(2 * IDS),
    tags: TAGS.filter(() => rng.chance(0.5)),
    ...((version === 2 || rng.chance(0.7)) && { size: rng.below(5) }),
  });

  function write(client: Braid, version: number): Promise<unknown> {
    const [target, id, second, item] = [itemsOf(client, version), rng.below(IDS), rng.below(IDS), drawItem(version)];
    const life = { ttlMs: rng.chance(0.4) ? 50 + rng.below(3_000) : undefined };
    const calls = [
      () => target.put([id], item, { ...life, ifAbsent: rng.chance(0.2) }),
      () =>
        target.putMany(
          [
            { key: [id], value: item },
            { key: [second], value: drawItem(version) },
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

  async function importSome(): Promise<void> {
    const rows = numbered(6, () => ({ id: KEY.encode([rng.below(IDS)]), value: json().encode(drawItem()) }));
    for (const outcome of await writeRecords(viewOf(other), rows, { ifAbsent: rng.chance(0.3), batchSize: 4 })) {
      seen.add(`import: ${typeof outcome === 'string' ? outcome : outcome.code}`);
    }
  }

  async function query(version: 1 | 2): Promise<void> {
    const [name, least, limit, reverse] = [
      ['a', 'ab', 'b'][rng.below(3)]!,
      rng.below(4),
      3 + rng.below(20),
      rng.chance(0.5),
    ];
    const items = itemsOf(db, version);
    const read = await viewOf(db).transaction(async (tx) => {
      const inTx = items.in(tx);
      const records = await itemsOf(db, 0).in(tx).scan(all()).toArray();
      const codes = (await inTx.index('code').page(all(), { limit: IDS })).entries;
      const wanted = within([name], { from: [least] });
      const found = [];
      let cursor: string | undefined;
      do {
        const page = await inTx.index('tag').page(wanted, { limit, cursor, reverse });
        found.push(...page.entries.map(({ key, value, indexKey }) => ({ key, code: value.code, indexKey })));
        ({ cursor } = page);
      } while (cursor !== undefined && found.length <= IDS);
      return { records, codes, found, count: await inTx.index('tag').count(wanted) };
    });
    const expected = read.records
      .flatMap(({ key, value }) =>
        VERSIONS[version].keysOf(value).map((indexKey) => ({ key, code: value.code, indexKey })),
      )
      .filter(({ indexKey }) => indexKey[0] === name && indexKey[1] >= least)
      .toSorted((a, b) => a.indexKey[1] - b.indexKey[1]);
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
      seen.add('merge');
      return;
    }
    const places = [
      ['records', rng.below(IDS)],
      ['index', 'code', rng.below(2 * IDS)],
      ['index', 'tag', 'ab', rng.below(5)],
    ];
    const { start: key } = prefix(['t', ...places[rng.below(3)]!]);
    await calm.carryOut(admin.splitRegion((await admin.region({ key })).region.id, [key]));
    seen.add('split');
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
    const store = new MemoryObjectStore();
    const restore = (onConflict: 'keep' | 'replace') =>
      restoreBackup(other, store, { onConflict, documents: false, timeoutMs: 60_000 });
    await createBackup(db, store, { prefixes: [['t']] });
    await calm.sleep(1_500);
    const stop = new AbortController();
    const interrupted = itemsOf(db, 1).migrate({ batchSize: 3, signal: stop.signal, onProgress: () => stop.abort() });
    await tolerating('migrate', ['Aborted'], interrupted);
    await restore('keep');
    await Promise.all([db, other].map((client) => itemsOf(client, 1).migrate({ batchSize: 3 })));
    await calm.sleep(1_500);
    await Promise.all([itemsOf(db, 2).migrate({ batchSize: 5, replace: true }), restore('replace')]);
    await itemsOf(db, 2).dropIndex('size');
    await calm.sleep(1_500);
    // The rollback builds the replaced version again.
    await itemsOf(other, 1).migrate();
    await restore(rng.chance(0.5) ? 'keep' : 'replace');
    await calm.until(async () => seen.has('merge') && seen.has('split'));
    await calm.sleep(1_000);
    isRunning = false;
  }

  await itemsOf(db, 0).putMany(numbered(IDS, (id) => ({ key: [id], value: { ...drawItem(), code: id } })));
  await Promise.all([
    administer(),
    ...[db, other, db].map((client, version) =>
      repeat(300, () => tolerating(`write ${version}`, ['UniqueViolation'], write(client, version))),
    ),
    repeat(800, importSome),
    ...([1, 2] as const).map((version) =>
      repeat(500, () => tolerating(`query ${version}`, ['IndexNotReady'], query(version))),
    ),
    repeat(1_500, () => tolerating('reshape', ['Refused', 'OperatorFailed'], reshape())),
  ]);
  for (const version of [1, 2] as const) {
    await query(version);
    for (const name of ['code', 'tag'] as const) {
      expect((await itemsOf(db, version).index(name).check()).problems).toEqual([]);
    }
  }
  expect(
    await Promise.all(['size', 'tag'].map(async (slot) => (await db.count(prefix(['t', 'index', slot]))).keys)),
  ).toEqual([0, 0]);
  const events = [
    'write 0',
    'write 1',
    'write 2',
    'query 1',
    'query 2',
    'query 2: IndexNotReady',
    'import: written',
    'import: UniqueViolation',
  ];
  expect(events.filter((event) => !seen.has(event))).toEqual([]);
}

test.each(numbered(bySoak(1, 60), (i) => i + 1))('every query equals a filter over all records, with seed %i', (seed) =>
  CalmCluster.run(['m'], (calm) => play(calm, seed), {}, { seed, limitMs: 600_000 }),
);
