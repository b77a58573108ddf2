/** Every flag and argument that takes a key reads an array key with the one parser. The tree of commands is walked to find them. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Command } from 'commander';
import { afterAll, expect, test, vi } from 'vitest';
import { fromUtf8, toHex } from '../../../src/base/bytes.ts';
import type { App } from '../../../src/cli/command.ts';
import { UsageError } from '../../../src/cli/failure.ts';
import { settingFlag, settingText } from '../../../src/cli/group/config-flags.ts';
import { registerOfflineCommands } from '../../../src/cli/offline/index.ts';
import { buildProgram } from '../../../src/cli/program.ts';
import { registerRunCommands } from '../../../src/cli/run/index.ts';
import { parseKey } from '../../../src/cli/text-form.ts';
import { arrayKey } from '../../../src/index.ts';
import { World } from './backup-world.ts';
import { FakeAdmin } from './fake-admin.ts';
import { CLUSTER_COMMANDS, MemorySink } from './harness.ts';

vi.mock('../../../src/cli/text-form.ts', async (original) => ({ ...(await original<object>()), parseKey: vi.fn() }));
const real = await vi.importActual<{ parseKey: typeof parseKey }>('../../../src/cli/text-form.ts');

const TEXT = String.raw`\["shop",1]`;
const BYTES = arrayKey().encode(['shop', 1]);
const directory = mkdtempSync(join(tmpdir(), 'braid-keys-'));
afterAll(() => rmSync(directory, { recursive: true, force: true }));

/** Returns the command line of each input whose placeholder or description names a key. */
function keyInputs(command: Command, path: readonly string[]): string[] {
  const isKey = (name: string): boolean => /^(key|prefix|start|end)$/.test(name);
  const { registeredArguments: all, options } = command;
  const words = (key: number): string[] =>
    all.filter(({ required }, i) => required || i <= key).map((one, i) => (i === key ? 'KEY' : `<${one.name()}>`));
  return [
    ...all.flatMap((one, i) => (isKey(one.name()) || one.description.startsWith('the key ') ? [words(i)] : [])),
    // A group's <start> is a position.
    ...options.filter(({ flags }) => /<(key|prefix)>$/.test(flags)).map(({ long }) => [...words(-1), long, 'KEY']),
  ]
    .map((rest) => [...path, ...rest].join(' '))
    .concat(command.commands.flatMap((child) => keyInputs(child, [...path, child.name()])));
}

const io = { env: {}, stdout: new MemorySink(), stderr: new MemorySink() };
const commands = [...CLUSTER_COMMANDS, registerRunCommands, registerOfflineCommands];
const program = buildProgram({ io } as unknown as App, commands);
const INPUTS = [...keyInputs(program, []), 'ctl operator add split-region 2 KEY'];

const USER = { metadata: { name: 'a' }, spec: { read: [], write: [] } };
const VALUES: Readonly<Record<string, string>> = {
  KEY: TEXT,
  '<region>': '2',
  '<id>': '2',
  '<state>': 'paused',
  '<start>': '',
};
/** What a command needs before it reads its keys. */
const REQUIRED: readonly (readonly [RegExp, string])[] = [
  [/^cas/, '--absent'],
  [/^touch/, '--ttl 1h'],
  [/^ctl maintenance migrate/, '--to-store 3'],
  [/^ctl region keep/, '--for 1h'],
  [/^ctl rule set/, '--role voter --count 3'],
];

test('the walk finds the inputs', () => {
  expect(INPUTS).toEqual(expect.arrayContaining(['get KEY', 'scan <start> KEY', 'import <file> --key-prefix KEY']));
});

test.each(INPUTS)('%s', async (line) => {
  // The command ends as soon as it has parsed the key, so it needs no data.
  vi.mocked(parseKey).mockImplementation((text, format) => {
    const key = real.parseKey(text, format);
    if (text === TEXT) {
      throw new UsageError(`parsed as ${toHex(key)}`, 'the test ends here');
    }
    return key;
  });
  const more = REQUIRED.filter(([pattern]) => pattern.test(line)).map(([, flags]) => flags);
  const words = [line, ...more]
    .join(' ')
    .split(' ')
    .map((word) => VALUES[word] ?? (/^<(dir|file|location)/.test(word) ? directory : word.replace(/^<.*>$/, 'a')));
  const world = new World();
  world.overrides = { documents: { get: () => Promise.resolve(USER) } };
  const backend = /^ctl user (grant|withdraw)/.test(line) ? world : new FakeAdmin();
  const { stderr } = await backend.run(words, { commands });
  expect(stderr).toContain(`parsed as ${toHex(BYTES)}`);
});

test('a group stores the array prefix of its key index as text, and shows it as it was typed', () => {
  vi.mocked(parseKey).mockImplementation(real.parseKey);
  const parse = (text: string): string => settingFlag('keyIndex').parseArg!(text, '');
  expect([parse(TEXT), settingText('keyIndex', parse(TEXT))]).toEqual([fromUtf8(BYTES), TEXT]);
  expect(() => parse(String.raw`\[200]`)).toThrow('not valid UTF-8');
});
