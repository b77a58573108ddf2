/** Files that people write: their encodings, and the limits of YAML. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, describe, expect, test } from 'vitest';
import { loadContexts } from '../../../src/cli/contexts.ts';
import { parseYaml, YAML_ALIASES_MAX, YAML_DEPTH_MAX, YAML_TOKENS_MAX } from '../../../src/documents/yaml-reader.ts';
import { loadStoreConfig } from '../../../src/server/config.ts';
import { FakeDocuments } from './fake-documents.ts';
import { runAlone } from './harness.ts';

const directory = mkdtempSync(join(tmpdir(), 'braid-files-'));
afterAll(() => rmSync(directory, { recursive: true, force: true }));

function file(bytes: Uint8Array): string {
  const path = join(directory, 'file');
  writeFileSync(path, bytes);
  return path;
}

const utf16 = (text: string) => file(Buffer.from(`\uFEFF${text.replaceAll('\n', '\r\n')}`, 'utf16le'));
const windows1252 = (text: string) => file(Buffer.from(text, 'latin1'));

describe('encodings', () => {
  const STREAM = 'kind: Stream\nspec:\n  prefix: café/\n';
  const SETTINGS = '[server]\ndata-dir = "café"\n';
  const loadSettings = (path: string) => loadStoreConfig({ file: path, env: {}, flags: {} }).config.server.dataDir;

  test('documents and settings in UTF-16 are read like their UTF-8 twins', async () => {
    const fake = new FakeDocuments();
    expect((await fake.run(['ctl', 'apply', '-f', utf16(STREAM)])).code).toBe(0);
    expect(fake.asked[0]).toMatchObject({ documents: ['{"kind":"Stream","spec":{"prefix":"café/"}}'] });
    expect(loadSettings(utf16(SETTINGS))).toMatch(/café$/);
  });

  test('documents, settings and contexts in Windows-1252 are refused with the line and the encoding', async () => {
    const { code, stderr } = await runAlone(['ctl', 'apply', '-f', windows1252(STREAM)]);
    expect([code, stderr]).toEqual([1, expect.stringMatching(/:3: .*Windows-1252[^]*save the file as UTF-8/)]);
    expect(() => loadSettings(windows1252(SETTINGS))).toThrow(/:2: .*Windows-1252/);
    await expect(loadContexts({ BRAID_CONTEXTS: windows1252('current: café\n') })).rejects.toThrow(
      /:1: .*Windows-1252/,
    );
  });
});

describe('YAML', () => {
  const keys = (count: number) => Array.from({ length: count }, (_, i) => `k${i}: 1\n`).join('');
  const aliases = (count: number) => Array.from({ length: count }, (_, i) => `- &a${i} 1\n- *a${i}\n`).join('');
  const nested = (depth: number) => `${'['.repeat(depth)}${']'.repeat(depth)}`;

  test('a map with 30,000 keys is read, and a duplicate among them is found', () => {
    expect(Object.keys(parseYaml(keys(30_000))[0] as object)).toHaveLength(30_000);
    expect(() => parseYaml(`${keys(30_000)}k7: 2\n`)).toThrow(
      expect.objectContaining({ message: expect.stringContaining('"k7" is repeated'), line: 30_001 }),
    );
  });

  test('aliases and nesting within the limits are read', () => {
    expect(parseYaml(aliases(YAML_ALIASES_MAX))[0]).toHaveLength(2 * YAML_ALIASES_MAX);
    expect(JSON.stringify(parseYaml(nested(YAML_DEPTH_MAX - 1))[0])).toBe(nested(YAML_DEPTH_MAX - 1));
    expect(parseYaml('&a [&a 1, *a]')).toEqual([[1, 1]]);
  });

  test.each([
    ['an alias to itself', () => 'a: &a\n  b: *a\n', /alias \*a is inside the value/],
    ['too many aliases', () => aliases(YAML_ALIASES_MAX + 1), /more than 1000 aliases/],
    ['deep nesting', () => nested(1_000_000), /more than 100 levels/],
    ['too many tokens', () => `[${','.repeat(YAML_TOKENS_MAX)}]`, /more than 500000 tokens/],
  ])('%s is refused', (_, text, message) => {
    expect(() => parseYaml(text())).toThrow(message);
  });
});
