/** Huge and odd files end with a result or a clear error, in a process with a heap of 512 MiB. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { EMPTY_BYTES, utf8 } from '../../src/base/bytes.ts';
import { FULL_RANGE } from '../../src/base/key-range.ts';
import { MIB } from '../../src/base/units.ts';
import { manifestText } from '../../src/backup/format/manifest.ts';
import { rangeFileName } from '../../src/backup/format/names.ts';
import { braid, TemporaryDirectory } from './cluster.ts';

const OPTIONS = { env: { NODE_OPTIONS: '--max-old-space-size=512' }, limitMs: 150_000 };
const repeated = (text: string, mib: number): string => text.repeat((mib * MIB) / text.length);

test.each<[string, string, () => string, number, RegExp]>([
  ['150 rows of 4 MiB', 'csv', () => `1,${repeated('x', 4)}\n`, 0, /rows +150\n/],
  ['a line of commas', 'csv', () => `1,2\n${repeated(',', 50)}\n`, 2, /more than 100000 columns/],
  ['a line of control characters', 'csv', () => `1,${repeated('\u0001', 50)}€\n`, 2, /ValueTooLarge/],
  ['a line of open brackets', 'json', () => repeated('[', 50), 1, /does not end/],
  ['a line of nested brackets', 'json', () => repeated('[', 25) + repeated(']', 25), 2, /levels of nesting/],
  ['a line of empty objects', 'jsonl', () => `{"id":1,"v":[${repeated('{},', 50)}{}]}`, 2, /values and names/],
])('import of %s', async (name, ending, textOf, code, said) => {
  using directory = new TemporaryDirectory();
  const file = directory.join(`rows.${ending}`);
  writeFileSync(file, ending === 'csv' ? 'id,v\n' : '');
  const text = Buffer.from(textOf());
  for (let copies = name.startsWith('150') ? 150 : 1; copies > 0; copies--) {
    writeFileSync(file, text, { flag: 'a' });
  }
  const ended = await braid(['import', file, '--key-column', 'id', '--on-duplicate', 'last', '--dry-run'], OPTIONS);
  expect([ended.code, ended.stdout + ended.stderr]).toEqual([code, expect.stringMatching(said)]);
});

function manifestOf(count: number): string {
  const border = (i: number): Uint8Array => (i % count === 0 ? EMPTY_BYTES : utf8(`key ${1e8 + i}`));
  const files = Array.from({ length: count }, (_, i) => ({
    file: rangeFileName(i + 1),
    range: { start: border(i), end: border(i + 1) },
    regionId: i,
    readAtMs: 1_700_000_000_000,
    revision: 2n ** 58n,
    entries: 1,
    bytes: 1,
    fileBytes: 1,
    sha256: 'a'.repeat(64),
  }));
  const origin = { clusterId: '1', braidVersion: '1', featureLevel: 1, startedAtMs: 1, ranges: [FULL_RANGE] };
  return manifestText({ ...origin, finishedAtMs: 2, documents: undefined, files });
}

test.each<[string, () => string, number, RegExp]>([
  ['240,000 files that are missing', () => manifestOf(240_000), 5, /range-240000.braid cannot be read/],
  ['brackets', () => repeated('[', 60), 1, /exceeds the limits of a backup/],
  ['empty objects', () => `{"files":[${repeated('{},', 60)}{}]}`, 1, /exceeds the limits of a backup/],
])('a manifest of 60 MiB with %s', async (_, textOf, code, said) => {
  using directory = new TemporaryDirectory();
  mkdirSync(directory.join('backup'));
  writeFileSync(directory.join('backup', 'manifest.json'), textOf());
  const ended = await braid(['backup', 'verify', directory.join('backup')], OPTIONS);
  expect([ended.code, ended.stdout.slice(-1000) + ended.stderr]).toEqual([code, expect.stringMatching(said)]);
});
