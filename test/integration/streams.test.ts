/** Streams of a real cluster: commands and documents, partitions one by one, backups, and regions under maintenance. */
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest';
import { utf8 } from '../../src/base/bytes.ts';
import type { PartitionPage, PartitionStart, StreamInfo } from '../../src/changestream/index.ts';
import { LIST_MODES } from '../../src/cli/output/mode.ts';
import { REAL_CONNECTOR } from '../../src/cli/session.ts';
import { all, type Braid, prefix, type Streams } from '../../src/index.ts';
import { startCluster, type TestCluster } from '../../src/testing/index.ts';
import { type RunOutcome, runWith } from '../unit/cli/harness.ts';
import { brief, carryOut, take, text } from './watching.ts';

const PATIENTLY = { timeout: 60_000, interval: 100 };

let cluster: TestCluster;
let db: Braid;
let streams: Streams;

const braid = (line: string, stdin = ''): Promise<RunOutcome> =>
  runWith(REAL_CONNECTOR, [...line.split(' '), '--pd', cluster.pd.join(), '--timeout', '60s'], { stdin });

async function done(line: string, stdin?: string): Promise<string> {
  const { code, stdout, stderr } = await braid(line, stdin);
  expect(code, `${line}: ${stderr}`).toBe(0);
  return stdout;
}

const regionOf = async (key: string): Promise<number> => (await db.admin().region({ key: utf8(key) })).region.id;
const split = (key: string): Promise<void> =>
  carryOut(db, async () => db.admin().splitRegion(await regionOf(key), [utf8(key)]));

const rootsOf = async (stream: StreamInfo, type: 'now' | 'earliest'): Promise<[PartitionStart]> =>
  (await streams.source().roots(stream, { type })) as [PartitionStart];

const read = async (stream: StreamInfo, { partition, after }: PartitionStart) =>
  (await streams.source().read(stream, partition, after, { waitMs: 50 })) as Extract<
    PartitionPage,
    { type: 'changes' }
  >;

beforeAll(async () => {
  cluster = await startCluster({ stores: 1 });
  db = await cluster.connect({ timeoutMs: 60_000 });
  ({ streams } = db.admin());
  await db.admin().setSwitch('merge-checker', false);
});

afterAll(() => cluster.close());

test('a document alone makes regions record, only those in its range, and outlives the placement service', async () => {
  await split('e');
  await done('ctl apply -f -', 'kind: Stream\nmetadata: { name: docs }\nspec: { prefix: doc/, values: old+new }\n');
  await vi.waitFor(async () => expect((await streams.show('docs')).unrecordedRegions).toBe(0), PATIENTLY);
  await db.put('elsewhere', 'not recorded');
  await db.put('doc/1', 'a');
  await db.put('doc/1', 'b');
  await expect(streams.pin('docs', 'mailer', 1 as never)).rejects.toThrow('pin needs a revision');
  await expect(streams.pin('docs', 'mailer', 1n, { ttl: 1 } as never)).rejects.toThrow(
    /^admin.PinStream has no option "ttl"/,
  );
  await streams.pin('docs', 'mailer', BigInt(Date.now()) << 18n);
  await cluster.stopPdMember(1);
  await cluster.startPdMember(1);
  expect(await done('watch --stream docs --earliest --limit 2 -o jsonl')).toMatch(/"a".*\n.*"previous":"a"/);
  expect(await done('stream show docs')).toMatch(/\d+-\d+ .* open [\s\S]*mailer/);
  expect(await done('ctl apply -f -', await done('ctl export stream'))).toContain('unchanged');
  const watch = db.watch(prefix('elsewhere'), { from: 'earliest' });
  await watch.ready;
  await db.put('elsewhere', 'recorded');
  expect((await take(watch, 1)).map(brief)).toEqual(['elsewhere=recorded']);
});

test('the commands and the document of the manual work', async () => {
  // The catalogue follows a moment behind the first recording.
  await streams.create('early', { range: prefix('order/') });
  await vi.waitUntil(async () => (await streams.partitions('early')).length > 0, PATIENTLY);
  await streams.drop('early');
  const page = readFileSync(new URL('../../docs/developing/changes.md', import.meta.url), 'utf8');
  for (const [, line = ''] of page.matchAll(/^braid (.*?)(?: +#.*)?$/gm)) {
    const isWatch = line.startsWith('watch');
    let isOver = false;
    const output = done(isWatch ? `${line} --limit 1` : line).finally(() => {
      isOver = true;
    });
    const writing = vi.waitUntil(async () => {
      await Promise.all([db.put('user/1', 'Ada'), db.put('order/1', 'tea')]);
      return isOver;
    }, PATIENTLY);
    expect((await Promise.all([output, writing]))[0]).toMatch(isWatch ? /Ada|tea/ : /orders|TOKEN/);
  }
  expect(await done('ctl apply -f -', /```yaml\n(.*?)```/s.exec(page)?.[1])).toContain('created');
});

test('the commands print in every mode', async () => {
  for (const mode of LIST_MODES) {
    for (const line of [
      'stream create orders --prefix order/ --retention 24h --values old+new',
      'stream list',
      'stream show orders',
      'stream drop orders --yes',
    ]) {
      expect(await done(`${line} -o ${mode}`)).toContain('orders');
    }
  }
});

test.each([
  ['stream show orders', 'there is no stream orders'],
  ['stream drop docs', 'read by mailer'],
  ['stream create docs --prefix other/', 'other keys'],
  ['stream create docs --prefix doc/', 'other settings'],
  ['stream create a/b', 'not a valid name'],
  ['stream create x --retention 1s', 'from 30s'],
  ['stream create x --retention 2h --max-retention 1h', 'from 2h'],
  ['stream create x --prefix a --prefix b', 'one key range'],
])('%s is refused', async (line, reason) => {
  const { code, stderr } = await braid(line);
  expect(stderr).toContain(reason);
  expect(code).not.toBe(0);
});

test('a partition ends with its children, and each of those names all its parents', async () => {
  const stream = await streams.create('parts', { range: prefix('p/'), values: 'keys' });
  await db.put('p/a', '1');
  await split('p/m');
  await db.put('p/z', '2');
  await carryOut(db, async () =>
    db.admin().mergeRegions({ source: await regionOf('p/a'), target: await regionOf('p/z') }),
  );
  const first = await read(stream, (await rootsOf(stream, 'earliest'))[0]);
  const halves = await Promise.all((first.children ?? []).map((child) => read(stream, child)));
  const told = [first, ...halves].map(({ changes }) => changes.map(({ key, value }) => `${text(key)}=${text(value)}`));
  expect(told).toEqual([['p/a='], [], ['p/z=']]);
  const tokens = first.children?.map(({ partition }) => partition.token).toSorted();
  expect(halves.map(({ children }) => children?.[0]?.parents.toSorted())).toEqual([tokens, tokens]);
  expect((await streams.show('parts')).partitions.map(({ parents }) => parents.length)).toEqual([0, 1, 1, 2]);
  await vi.waitFor(async () => expect(await streams.partitions('parts')).toHaveLength(4), PATIENTLY);
  for (const mode of LIST_MODES) {
    expect(await done(`stream partitions parts -o ${mode}`)).toContain(tokens?.[0]);
  }
  expect(await done('stream partitions parts --at 1h -o name')).toBe('');
  const { rows } = await streams.source().rows(stream, all());
  expect(rows.map(({ key }) => text(key))).toEqual(['p/a', 'p/z']);
});

test('a commit larger than a page comes whole, and then the watermark moves on without commits', async () => {
  const stream = await streams.create('large', { range: prefix('large/'), values: 'old+new' });
  const keys = ['large/1', 'large/2', 'large/3', 'large/4'];
  await Promise.all(keys.map((key) => db.put(key, new Uint8Array(400_000))));
  const [root] = await rootsOf(stream, 'now');
  await db.writeMany(keys.map((key) => ({ type: 'delete', key })));
  const { changes, after } = await read(stream, root);
  expect(changes.map(({ previous }) => previous?.length)).toEqual(keys.map(() => 400_000));
  await vi.waitFor(async () => {
    const quiet = await read(stream, { ...root, after });
    expect([quiet.after, (quiet.watermark ?? 0n) > after.ts]).toEqual([after, true]);
  }, PATIENTLY);
});

test('a watch goes on behind a backup with exactly what that lacks', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'braid-streams-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  await split('saved/m');
  await streams.create('saved', { range: prefix('saved/') });
  await db.put('saved/a', 'in the backup');
  await db.put('saved/z', 'in the backup');
  const { position } = JSON.parse(await done(`backup ${directory}/b -o json`)) as { position: string };
  await db.put('saved/a', 'later');
  await db.put('saved/z', 'later');
  const seen = await take(db.watch(prefix('saved/'), { from: position }), 2);
  expect(seen.map(brief).toSorted()).toEqual(['saved/a=later', 'saved/z=later']);
  await expect(db.watch(prefix('s'), { from: seen[0]?.position }).ready).rejects.toThrow('a different range');
});

test('history is read while a region drains or rests; one that is unavailable is waited for', async () => {
  await streams.create('rest', { range: prefix('z/') });
  await db.put('z/1', 'before');
  const regionId = await regionOf('z/1');
  const set = (to: 'draining' | 'paused' | 'unavailable' | 'available'): Promise<void> =>
    carryOut(db, async () => {
      const [result] = await db.admin().maintenance.set({ regionId }, to);
      return result?.operator === undefined
        ? { type: 'nothing-to-do' }
        : { type: 'started', operator: result.operator };
    });
  for (const mode of ['draining', 'paused'] as const) {
    await set(mode);
    expect((await take(db.watch(prefix('z/'), { from: 'earliest' }), 1)).map(brief)).toEqual(['z/1=before']);
  }
  const waiting = db.watch(prefix('z/'));
  await waiting.ready;
  await set('unavailable');
  await expect(db.watch(prefix('z/'), { from: 'earliest', timeoutMs: 500 }).ready).rejects.toThrow();
  await set('available');
  await db.put('z/1', 'after');
  expect((await take(waiting, 1)).map(brief)).toEqual(['z/1=after']);
});

test('the first scan of a watch outlives its store', async () => {
  const keys = Array.from({ length: 60 }, (_, i) => `scan/${100 + i}`);
  await db.writeMany(keys.map((key) => ({ type: 'put', key, value: new Uint8Array(300_000) })));
  const seen: (string | undefined)[] = [];
  for await (const change of db.watch(prefix('scan/'), { initial: true })) {
    if (seen.push(text(change.key)) === 1) {
      await cluster.stopStore(1, { graceful: false });
      await cluster.startStore(1);
      await db.put('scan/0', 'meanwhile');
    } else if (seen.length > keys.length) {
      break;
    }
  }
  expect(seen).toEqual([...keys, 'scan/0']);
});

test('a reader that waits for changes takes no place of other calls', async () => {
  const narrow = await cluster.connect({ maxInFlightPerStore: 1, timeoutMs: 60_000 });
  const stream = await streams.create('narrow', { range: prefix('narrow/') });
  const [{ partition, after }] = await rootsOf(stream, 'now');
  const page = narrow.admin().streams.source().read(stream, partition, after, { waitMs: 30_000 });
  await narrow.put('narrow/1', 'v');
  expect(await page).toMatchObject({ changes: { length: 1 } });
});

test('watch prints the formats of sinks, and goes on behind their positions', async () => {
  const lines = async (flags: string): Promise<{ position: string }[]> =>
    (await done(`watch shaped/ ${flags}`))
      .trimEnd()
      .split('\n')
      .map((line) => JSON.parse(line) as { position: string });
  await using watch = db.watch(prefix('shaped/'));
  await watch.ready;
  const start = watch.position;
  await db.put('shaped/1', '{"n":1}');
  await db.put('shaped/1', 'text');
  await db.delete('shaped/1');
  const found = await lines(`--after=${start} --limit 3 --format debezium --encoding json --positions`);
  expect(found).toMatchObject([
    { op: 'c', after: { value: { n: 1 } } },
    { op: 'u', after: { value: 'text' } },
    { op: 'd', before: { key: 'shaped/1' } },
  ]);
  expect(await lines(`--after=${found[1]?.position} --limit 1 --format cloudevents`)).toMatchObject([
    { subject: 'shaped/1', source: `/braid/${db.admin().clusterId}/watch`, data: { op: 'd' } },
  ]);
});
