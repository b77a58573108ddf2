/** What `backup` and `restore` report, and what they ask of the control plane: sizes, splits and documents. */
import { describe, expect, test } from 'vitest';
import { EMPTY_BYTES, fromUtf8, utf8 } from '../../../src/base/bytes.ts';
import type { KeyRange } from '../../../src/base/key-range.ts';
import { MIB } from '../../../src/base/units.ts';
import { positionBehind } from '../../../src/changestream/position.ts';
import type { AdminClient } from '../../../src/client/admin/admin.ts';
import type { BoundaryLease } from '../../../src/client/admin/boundary-lease.ts';
import { OperatorFailedError, PermissionDeniedError, RefusedError } from '../../../src/client/core/errors.ts';
import { contentSingle } from '../../../src/cli/backup/content.ts';
import { estimateBytes } from '../../../src/backup/create/estimate.ts';
import type { Manifest, RangeFile } from '../../../src/backup/format/manifest.ts';
import { KeyMapping } from '../../../src/backup/restore/key-mapping.ts';
import { boundariesOf, splitAhead } from '../../../src/backup/restore/boundaries.ts';
import { createRng } from '../../../src/env/rng.ts';
import { InstantClock } from '../../support/instant-clock.ts';
import { brokenOff } from '../../support/region-fake.ts';
import { numbered, stub } from '../../support/stubs.ts';
import { backupDirectory, ENTRIES, NEVER, RULE, World } from './backup-world.ts';

const { fresh, backupOf } = backupDirectory();
const ALL_KEYS = new KeyMapping(EMPTY_BYTES);
const rangeOf = (start: string, end: string) => ({ start: utf8(start), end: utf8(end) });
const fileOf = (start: string, end: string, more: Partial<RangeFile>): RangeFile => ({
  file: 'f',
  range: rangeOf(start, end),
  regionId: 1,
  readAtMs: 0,
  revision: 0n,
  entries: 2,
  bytes: 30,
  fileBytes: 400,
  sha256: '',
  ...more,
});
const jsonOf = async (world: World, ...args: string[]): Promise<unknown> =>
  JSON.parse((await world.run([...args, '-o', 'json'])).stdout);

describe('the content of a backup', () => {
  const manifestOf = (...moments: number[]): Manifest => ({
    clusterId: '7',
    braidVersion: '1.2.3',
    featureLevel: 4,
    startedAtMs: 1000,
    finishedAtMs: 0,
    ranges: [rangeOf('', 'a'), rangeOf('b', '')],
    files: moments.map((readAtMs, i) => fileOf(`k${i}`, `k${i + 1}`, { readAtMs, revision: BigInt(i + 5) })),
    documents: moments.length > 1 ? { file: 'documents.yaml', documents: 0, sha256: '' } : undefined,
  });
  const fieldsOf = (manifest: Manifest) =>
    Object.fromEntries(contentSingle(manifest, 'text').fields.map(({ name, value }) => [name, value]));

  test('sums up its files, and has the position of the earliest one', () => {
    const manifest = manifestOf(93_000, 0, 90_000, 95_000);
    const position = positionBehind(
      manifest.files.map(({ range, revision }) => ({ ...range, ts: revision })),
      90_000,
    );
    expect(contentSingle(manifest, 'text').document).toMatchObject({
      startedAt: '1970-01-01T00:00:01.000Z',
      finishedAt: null,
      ranges: [
        { startKey: null, endKey: 'a' },
        { startKey: 'b', endKey: null },
      ],
      entries: 8,
      sizeBytes: 120,
      fileBytes: 1600,
      documents: 0,
      position,
      files: [{ startKey: 'k0', endKey: 'k1', revision: 5n, sizeBytes: 30, fileBytes: 400 }, { readAt: null }, {}, {}],
    });
    expect(fieldsOf(manifest)).toMatchObject({ entries: '8', documents: 0, position });
    expect(fieldsOf(manifest)['as of']).toMatch(/^1970-01-01T00:01:30.000Z, the latest region 5(\.0)? ?s later$/);
  });

  test('says what is not known', () => {
    expect(contentSingle(manifestOf(0), 'text').document).toMatchObject({ position: null, documents: null });
    expect(fieldsOf(manifestOf(0))).toMatchObject({
      'as of': 'not known',
      position: 'not known',
      documents: 'left out',
    });
    expect(fieldsOf(manifestOf(90_000))['as of']).toBe('1970-01-01T00:01:30.000Z');
  });
});

describe('backup', () => {
  test.each([
    [['b', 'a'], 'a-b b-c'],
    [['ab', 'a', 'a'], 'a-b'],
    [['a', 'b', 'bc', 'c'], 'a-b b-c c-d'],
    [['ab', 'ac'], 'ab-ac ac-ad'],
  ])('with the prefixes %j takes %s', async (prefixes, ranges) => {
    const flags = prefixes.flatMap((prefix) => ['--prefix', prefix]);
    expect(await jsonOf(new World(ENTRIES), 'backup', fresh(), ...flags)).toMatchObject({
      ranges: ranges.split(' ').map((range) => ({ startKey: range.split('-')[0], endKey: range.split('-')[1] })),
    });
  });

  test.each([
    ['--rate', '65535B', 1],
    ['--rate', '64KiB', 0],
    ['--concurrency', '0', 1],
    ['--concurrency', '64', 0],
    ['--concurrency', '65', 1],
  ])('%s %s exits with %i', async (flag, value, code) => {
    expect(await new World(ENTRIES).run(['backup', fresh(), flag, value])).toMatchObject({ code });
  });

  test('with --rate is still waiting when it is interrupted', async () => {
    // At this rate the value takes a minute.
    const world = new World({ a: 'x'.repeat(4 * MIB) });
    const { code } = await world.run(['backup', fresh(), '--rate', '64KiB'], { signal: AbortSignal.timeout(700) });
    expect(code).toBe(130);
  });

  test('into a directory works on a terminal', async () => {
    const world = new World(ENTRIES);
    world.documents = [RULE];
    expect(await world.run(['backup', fresh()], { isTerminal: true })).toMatchObject({ code: 0 });
    expect(await jsonOf(world, 'backup', fresh())).toMatchObject({ documents: 1 });
    expect(await jsonOf(world, 'backup', fresh(), '--no-documents')).toMatchObject({ documents: null });
  });

  test('as a stream that fails does not offer to continue', async () => {
    const world = new World(ENTRIES, 7n, () => {
      throw new RefusedError('Test', 'no more');
    });
    const { code, stderr } = await world.run(['backup', '-']);
    expect([code, stderr.includes('is not finished')]).toEqual([3, false]);
  });

  test('estimates its size only from regions that it takes whole', async () => {
    const regions = ['ab', 'bc', 'cd'].map(([start = '', end = ''], i) => ({
      range: rangeOf(start, end),
      sizeBytes: 10 ** i,
    }));
    const admin = { regions: () => Promise.resolve({ regions }) } as unknown as AdminClient;
    expect(await estimateBytes(admin, [rangeOf('a', 'b'), rangeOf('c', '')], {})).toBe(101);
    expect(await estimateBytes(admin, [rangeOf('a', 'bb')], {})).toBe(0);
    const failing = { regions: () => Promise.reject(brokenOff()) } as unknown as AdminClient;
    expect(await estimateBytes(failing, [rangeOf('a', 'b')], {})).toBe(0);
  });
});

describe('splitting ahead of a restore', () => {
  const keyOf = (i: number): string => `k${i + 100}`;
  const filesOf = (count: number, bytes: number, regionOf = (i: number): number => i): RangeFile[] =>
    Array.from({ length: count }, (_, i) => fileOf(keyOf(i), keyOf(i + 1), { regionId: regionOf(i), bytes }));

  const UNREAD = { blocks: () => expect.unreachable('no file needs to be read') };

  function adminOf(more: Readonly<Record<string, unknown>> = {}) {
    const calls: string[] = [];
    const admin = {
      stores: async () => [
        { state: 'down', address: 'down:1' },
        { state: 'up', address: 'up:1' },
      ],
      settings: async (address: string) => ({
        settings: new Map([['raftstore.region-max-size', { value: address === 'up:1' ? 30 : 1e9 }]]),
      }),
      regions: async () => ({ regions: [{ id: 1, range: rangeOf('', '') }] }),
      core: { env: { clock: new InstantClock(), rng: createRng(1) } },
      region: async () => ({ region: { peers: [], id: 1, range: rangeOf('', ''), pinned: true } }),
      async splitRegion(id: number, keys: Uint8Array[]) {
        calls.push(`split ${id} ${fromUtf8(keys[0]!)}..${fromUtf8(keys.at(-1)!)}`);
        return { type: 'started', operator: { id: 9 } };
      },
      async waitOperator(id: number, { signal }: { signal?: AbortSignal }) {
        await new Promise(setImmediate);
        calls.push(`waited ${id} ${signal === NEVER}`);
      },
      ...more,
    } as unknown as AdminClient;
    const kept: KeyRange[] = [];
    const lease = stub<BoundaryLease>({ keep: async (_: AdminClient, range: KeyRange) => void kept.push(range) });
    return {
      calls,
      kept,
      split: (files: RangeFile[]) =>
        splitAhead(admin, { backup: UNREAD, files, keys: ALL_KEYS }, lease, { signal: NEVER }),
    };
  }

  const borders = async (files: RangeFile[], keys = ALL_KEYS): Promise<string[]> =>
    (await boundariesOf({ backup: UNREAD, files, keys }, { bytes: 30, keys: 1_000 })).map(fromUtf8);

  test('draws a boundary after a third of a region, and never inside a region of the backup that fits', async () => {
    expect(await borders(filesOf(4, 10))).toEqual(['k101', 'k102', 'k103']);
    expect(await borders(filesOf(5, 9))).toEqual(['k102', 'k104']);
    expect(await borders(filesOf(4, 10, (i) => Number(i > 2)))).toEqual(['k103']);
    expect(await borders(filesOf(12, 10), new KeyMapping(utf8('k11')))).toEqual(['k110', 'k111']);
  });

  test('divides a region of the backup that is too large between its small files', async () => {
    expect(await borders(filesOf(8, 7, () => 1))).toEqual(['k103', 'k106']);
  });

  test.each([
    { bytes: 1_000, keys: 1_000 },
    { bytes: 1e9, keys: 10 },
  ])('divides a file that exceeds %o at its selected and renamed keys', async (limits) => {
    const entries = ['a', 'k'].flatMap((prefix) =>
      numbered(20, (i) => ({
        key: utf8(`${prefix}${i + 10}-long`),
        value: new Uint8Array(92),
        expireAtMs: 0,
        revision: 0n,
      })),
    );
    const backup = {
      async *blocks() {
        yield* [entries.slice(0, 27), entries.slice(27)];
      },
    };
    const content = {
      backup,
      files: [fileOf('', '', { bytes: 4_000, entries: 40 })],
      keys: new KeyMapping(utf8('k'), utf8('n')),
    };
    expect((await boundariesOf(content, limits)).map(fromUtf8)).toEqual(['n17', 'n24']);
  });

  test.each([
    [1, []],
    [65, ['k101..k164']],
    [66, ['k102..k165', 'k101..k101']],
  ])('%i files take operators of at most 64 keys, from the end, one after the other', async (count, splits) => {
    const { calls, split } = adminOf();
    expect(await split(filesOf(count, 10))).toBe(splits.length);
    expect(calls).toEqual(splits.flatMap((keys) => [`split 1 ${keys}`, 'waited 9 true']));
  });

  test.each([{ pinned: true }, { partition: 'orders' }])('leaves a region whole that has %o', async (claim) => {
    const { split } = adminOf({ regions: async () => ({ regions: [{ id: 1, range: rangeOf('', ''), ...claim }] }) });
    expect(await split(filesOf(5, 10))).toBe(0);
  });

  test('keeps the regions of its boundaries, also if an earlier attempt has made them all', async () => {
    const regions = [rangeOf('', 'k101'), rangeOf('k101', 'k102'), rangeOf('k102', 'x'), rangeOf('x', '')];
    const { kept, split } = adminOf({
      regions: async () => ({ regions: regions.map((range, id) => ({ id, range })) }),
    });
    expect([await split(filesOf(1, 10)), kept.length]).toEqual([0, 0]);
    expect([await split(filesOf(3, 10)), kept]).toEqual([0, [rangeOf('k101', 'x')]]);
  });

  test('skips boundaries that exist', async () => {
    const regions = [rangeOf('', 'k102'), rangeOf('k102', 'k103'), rangeOf('k103', '')].map((range, id) => ({
      id,
      range,
    }));
    const { calls, split } = adminOf({ regions: async () => ({ regions }) });
    await split(filesOf(5, 10));
    expect(calls.filter((call) => call.startsWith('split'))).toEqual(['split 0 k101..k101', 'split 2 k104..k104']);
  });

  test.each([
    { stores: async () => [] },
    { settings: () => Promise.reject(brokenOff()) },
    { settings: async () => ({ settings: new Map([['raftstore.region-max-size', { value: 0 }]]) }) },
    { settings: async () => ({ settings: new Map([['raftstore.region-max-size', { value: '30' }]]) }) },
  ])('assumes regions of the default size if no store says otherwise (%#)', async (more) => {
    const { split } = adminOf(more);
    expect([await split(filesOf(2, 128 * MIB - 1)), await split(filesOf(2, 128 * MIB))]).toEqual([0, 1]);
  });

  test('continues after a refusal, but not without a cluster', async () => {
    const splitWith = (error: unknown) => adminOf({ waitOperator: () => Promise.reject(error) }).split(filesOf(2, 10));
    for (const kind of [RefusedError, PermissionDeniedError, OperatorFailedError]) {
      expect(await splitWith(Object.create(kind.prototype))).toBe(0);
    }
    await expect(splitWith(brokenOff())).rejects.toThrow(/went away/);
    expect(await adminOf({ splitRegion: async () => ({ type: 'nothing-to-do' }) }).split(filesOf(2, 10))).toBe(0);
  });
});

describe('restore', () => {
  const withDocuments = (): Promise<string> => backupOf(Object.assign(new World(ENTRIES), { documents: [RULE] }));

  test('reports each count in a table and as JSON', async () => {
    const dir = await withDocuments();
    const to = new World({ a: '1', b: 'mine' });
    const args = ['restore', dir, '--on-conflict', 'keep'];
    const plan = await to.run([...args, '--dry-run']);
    expect(plan.stdout).toMatch(/would write +2, 22 ?B\n.* 1\nexpired +0\nconflicts +1, 1 kept\ndocuments +1\n/);
    expect([plan.stderr, to.applied, to.regions.writes]).toEqual(['dry run: nothing was changed\n', [], 0]);
    expect(await jsonOf(to, ...args)).toMatchObject({
      dryRun: false,
      entries: 4,
      sizeBytes: 26,
      written: 2,
      writtenBytes: 22,
      documents: 1,
    });
    expect((await new World().run(args)).stdout).toMatch(/\nwritten +4, 26 ?B\n[^]*conflicts +0\n/);
  });

  test.each([
    [[], 1],
    [['--prefix', '', '--allow-empty'], 1],
    [['--to-prefix', 'x'], 0],
    [['--prefix', 'a'], 0],
    [['--prefix', 'a', '--documents'], 1],
  ])('with %j applies %i documents', async (flags, documents) => {
    const to = new World();
    expect(await jsonOf(to, 'restore', await withDocuments(), ...flags)).toMatchObject({ documents });
    expect(to.applied).toHaveLength(documents);
  });

  test('applies no documents if it refuses the entries, and counts none that were refused', async () => {
    const dir = await withDocuments();
    const conflicting = new World({ a: 'mine' });
    await conflicting.run(['restore', dir]);
    expect(conflicting.applied).toEqual([]);
    const refusing = Object.assign(new World(), { refuses: true });
    expect(await jsonOf(refusing, 'restore', dir, '--dry-run')).toMatchObject({ documents: 0 });
    expect(await jsonOf(refusing, 'restore', dir)).toMatchObject({ documents: 0, written: 4 });
  });

  test.each([
    [new PermissionDeniedError('only for administrators'), 2, ENTRIES],
    [brokenOff(), 1, {}],
  ])('whose documents fail with "%s" exits with %i', async (error, code, content) => {
    const to = new World();
    to.overrides = { documents: { list: async () => ({ documents: [] }), apply: () => Promise.reject(error) } };
    expect(await to.run(['restore', await withDocuments()])).toMatchObject({ code });
    expect(to.content()).toEqual(content);
  });

  test('of a backup without documents says nothing of them, unless they are asked for', async () => {
    const dir = await backupOf(new World(ENTRIES), '--no-documents');
    const to = Object.assign(new World(), { documents: [RULE], refuses: true });
    expect(await to.run(['restore', dir])).toMatchObject({ code: 0, stderr: '' });
    expect((await to.run(['restore', dir, '--documents'])).stderr).toContain('the backup has no documents');
  });

  test('releases the range that it has kept, after its last write', async () => {
    const from = new World(ENTRIES);
    from.regions.borders = [utf8('b'), utf8('user:b')];
    const to = new World();
    const entriesAtRelease: number[] = [];
    to.regionBytesMax = 20;
    to.overrides = { releaseRange: async () => void entriesAtRelease.push(to.regions.content().length) };
    expect(await to.run(['restore', await backupOf(from)])).toMatchObject({ code: 0 });
    expect(entriesAtRelease).toEqual([4]);
  });

  test('compares only once if nothing is missing', async () => {
    const to = new World(ENTRIES);
    await to.run(['restore', await backupOf(new World(ENTRIES))]);
    expect([to.regions.reads, to.regions.writes]).toEqual([1, 0]);
  });

  test('that fails says how much it wrote, unless it was only comparing', async () => {
    const from = new World(ENTRIES);
    from.regions.borders = [utf8('b')];
    const dir = await backupOf(from);
    const failingAfter = (writes: number): Promise<string> => {
      const to: World = new World({}, 7n, () => {
        if (to.regions.writes >= writes) {
          throw new RefusedError('Test', 'no more');
        }
      });
      return to.run(['restore', dir, '--concurrency', '1']).then(({ stderr }) => stderr);
    };
    expect(await failingAfter(2)).toContain('1 entry written');
    expect(await failingAfter(0)).not.toContain('written');
  });
});
