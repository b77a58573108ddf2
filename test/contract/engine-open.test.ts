/** Which directories the engine on LevelDB opens, creates again or refuses, and whether a refusal may pass. */
import { appendFileSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { type FileHandle, open as openFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Level } from 'level';
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { fromUtf8, utf8 } from '../../src/base/bytes.ts';
import { seal, unseal } from '../../src/engine/checksum.ts';
import { createLevelEngineFactory, dataKey, isDamage } from '../../src/engine/index.ts';
import { verifyingBinding } from '../../src/engine/level-binding.ts';
import { syncDirectory } from '../../src/env/real/directories.ts';

vi.mock('../../src/env/real/directories.ts', { spy: true });

const FORMAT_KEY = Uint8Array.of(0, 0);
let root: string;
let path: string;

beforeEach(() => {
  root = mkdtempSync(join(tmpdir(), 'braid-open-'));
  path = join(root, 'db');
  vi.clearAllMocks();
});
afterEach(() => rmSync(root, { recursive: true, force: true }));

const open = (createIfMissing = false) => createLevelEngineFactory().open({ path, createIfMissing });
/** Within one process, only databases on the same binding lock each other out. */
const RawLevel = (verifyingBinding().Level ?? Level) as typeof Level;
const openRaw = () => new RawLevel<Uint8Array, Uint8Array>(path, { keyEncoding: 'view', valueEncoding: 'view' });
const create = async (): Promise<void> => (await open(true)).close();
const fileEndingIn = (ending: string): string =>
  join(path, readdirSync(path).find((name) => name.endsWith(ending)) ?? '');

function lay(files: Readonly<Record<string, string>>): void {
  mkdirSync(path);
  Object.entries(files).forEach(([name, content]) => writeFileSync(join(path, name), content));
}

async function refusal(createIfMissing = false) {
  const error = await open(createIfMissing).then(
    (engine) => engine.close(),
    (reason: unknown) => reason,
  );
  expect(error).toMatchObject({ code: 'EngineOpen' });
  const { message, retryable } = error as { message: string; retryable: boolean };
  return `${message}${retryable ? ' [may pass]' : ''}${isDamage(error) ? ' [corrupt]' : ''}`;
}

test('a new database has the first format until it is raised, and its directory is synced', async () => {
  const format = async (): Promise<string> => {
    await using raw = openRaw();
    return fromUtf8(unseal(FORMAT_KEY, await raw.get(FORMAT_KEY)));
  };
  path = join(root, 'a', 'db');
  await create();
  expect(vi.mocked(syncDirectory).mock.calls).toEqual([[path], [join(root, 'a')]]);
  expect(await format()).toBe('braid-engine 1');
  // A store that has not heard from PD yet may ask for an earlier format than it has.
  for (const [asked, stored] of [
    [2, 2],
    [3, 3],
    [2, 3],
  ] as const) {
    const engine = await open();
    await engine.raiseFormat?.(asked);
    await engine.close();
    expect(await format()).toBe(`braid-engine ${stored}`);
  }
});

test('an engine that has prepared its restart leaves only later writes in its log', async () => {
  const engine = await createLevelEngineFactory({ memtableBytes: 32 << 20 }).open({ path, createIfMissing: true });
  const put = (key: string, bytes: number) => {
    const batch = engine.createBatch();
    batch.put(dataKey(utf8(key)), new Uint8Array(bytes));
    return engine.write(batch);
  };
  await put('early', 9 << 20);
  await Promise.all([engine.prepareRestart?.(), put('late', 10), engine.close()]);
  expect(readFileSync(fileEndingIn('.log')).length).toBeLessThan(2000);
  const reopened = await open();
  expect(['early', 'late'].map((key) => reopened.getSync(dataKey(utf8(key)))?.length)).toEqual([9 << 20, 10]);
  await reopened.close();
});

test.each(['braid-engine 0', 'braid-engine 4', 'braid-engine 10', 'braid-engine 2 ', 'other-engine 1'])(
  'the format "%s" is refused, and the database is closed again',
  async (format) => {
    await create();
    {
      await using raw = openRaw();
      await raw.put(FORMAT_KEY, seal(FORMAT_KEY, utf8(format)));
    }
    for (const createIfMissing of [false, true]) {
      expect(await refusal(createIfMissing)).toMatch(new RegExp(`format "${format}".*up to "braid-engine 3"$`));
    }
  },
);

test.each([
  ['format', FORMAT_KEY, /its format record is corrupt \[corrupt\]$/],
  ['ring', Uint8Array.of(0, 1, 0, 0, 1), /is corrupt: .*checksum \[corrupt\]$/],
  ['head', Uint8Array.of(0, 2), /is corrupt: .*checksum \[corrupt\]$/],
  ['value file', Uint8Array.of(0, 4, 1), /is corrupt: .*checksum \[corrupt\]$/],
])('a corrupt %s record is refused', async (_, key, message) => {
  await create();
  {
    await using raw = openRaw();
    await raw.put(key, utf8('not sealed, but long enough'));
  }
  expect(await refusal()).toMatch(message);
});

test('an empty LevelDB database is completed only where one may be created', async () => {
  const raw = openRaw();
  await raw.open();
  await raw.close();
  expect(await refusal()).toMatch(/never completely created \[corrupt\]$/);
  await create();
  await (await open()).close();
});

test.each<[string, Record<string, string> | undefined, RegExp]>([
  ['no directory', undefined, /there is no directory .* \[may pass\]$/],
  ['an empty directory', {}, /holds no database \[may pass\]$/],
  ['a log alone', { '000003.log': '' }, /no CURRENT file \[corrupt\]$/],
  ['a table alone', { '000003.ldb': '' }, /no CURRENT file \[corrupt\]$/],
  ['an old table alone', { '000003.sst': '' }, /no CURRENT file \[corrupt\]$/],
  ['a table without a log', { CURRENT: '', '000003.sst': '' }, /no log file \[corrupt\]$/],
  [
    'a lost manifest',
    { CURRENT: 'MANIFEST-000002\n', 'MANIFEST-0000022': '' },
    /manifest that is not there \[corrupt\]$/,
  ],
  [
    'an empty manifest',
    { CURRENT: 'MANIFEST-000002\n', 'MANIFEST-000002': '' },
    /is corrupt: Corruption.* \[corrupt\]$/,
  ],
  ['a mark', { SUSPECT: 'the finding\n' }, /acknowledged: the finding$/],
])('%s is refused', async (_, files, message) => {
  if (files !== undefined) {
    lay(files);
  }
  expect(await refusal()).toMatch(message);
});

test('a file in the place of the directory, and a database in use, are refusals that may pass', async () => {
  writeFileSync(path, '');
  expect(await refusal()).toMatch(/cannot be opened: ENOTDIR.* \[may pass\]$/);
  rmSync(path);
  const engine = await open(true);
  expect(await refusal(true)).toMatch(/is in use.* \[may pass\]$/);
  await engine.close();
});

test('a database that is being created is not removed by a second process', async () => {
  const raw = openRaw();
  await raw.open();
  const before = readFileSync(join(path, 'CURRENT'), 'utf8');
  expect(await refusal(true)).toMatch(/is in use/);
  expect(readFileSync(join(path, 'CURRENT'), 'utf8')).toBe(before);
  await raw.close();
});

test.each<[string, Record<string, string>]>([
  ['a table', { '000004.ldb': 'x' }],
  ['an old table', { '000004.sst': 'x' }],
  ['one byte in a second log', { '000004.log': 'x' }],
  ['a CURRENT file of another kind', { CURRENT: 'MANIFEST-000001\nmore\n' }],
])('a database with %s is not taken for half-created', async (_, more) => {
  const files = { CURRENT: 'MANIFEST-000001\n', 'MANIFEST-000001': '', '000003.log': '', ...more };
  lay(files);
  await refusal(true);
  expect(readdirSync(path)).toEqual(expect.arrayContaining(Object.keys(files)));
});

test('a half-created database loses only its own files', async () => {
  lay({ CURRENT: 'MANIFEST-000009\n', 'MANIFEST-000009': '', '000008.log': '', 'MANIFEST-000009.bak': '' });
  await create();
  expect(readdirSync(path).filter((name) => /00000[89]/.test(name))).toEqual(['MANIFEST-000009.bak']);
});

test('a torn log is accepted although a sound one follows it', async () => {
  await create();
  appendFileSync(fileEndingIn('.log'), Buffer.from('0000000001000178', 'hex'));
  writeFileSync(join(path, '000099.log'), '');
  await (await open()).close();
});

test('a record that only LevelDB rejects marks the database durably', async () => {
  const { maskedCrc32c } = await import('../../src/engine/level/wal-scan.ts');
  await create();
  // Its checksum is right, but it is too short for a batch.
  const record = Buffer.from('0000000001000178', 'hex');
  record.writeUInt32LE(maskedCrc32c(record.subarray(6)));
  appendFileSync(fileEndingIn('.log'), record);
  vi.clearAllMocks();
  const handle = await openFile(root);
  const sync = vi.spyOn(Object.getPrototypeOf(handle) as FileHandle, 'sync');
  await handle.close();
  const first = await refusal();
  // The mark, and its directory where the system can sync one.
  expect(sync).toHaveBeenCalledTimes(process.platform === 'win32' ? 1 : 2);
  sync.mockRestore();
  expect(first).toMatch(/lost writes.*log record too small/);
  expect(syncDirectory).toHaveBeenCalledWith(path);
  expect(await refusal()).toBe(first);
});
