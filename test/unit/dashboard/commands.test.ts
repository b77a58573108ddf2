/** What people type into the page stays one value, for the command line and for a shell. */
import { execFileSync } from 'node:child_process';
import { Command } from 'commander';
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { ACTIONS, actionWords, commandLine, LOOKS, wordsOf } from '../../../src/dashboard/commands.ts';

const text = fc.oneof(
  fc.string({ minLength: 1 }),
  fc.constantFrom('--force', '--', '-h', "it's $HOME", '~', 'a\nb', '*', 'ü'),
);

test('no value becomes a flag', async () => {
  await fc.assert(
    fc.property(text, text, (key, reason) => {
      const parser = new Command()
        .exitOverride()
        .argument('[words...]')
        .option('--key <key>')
        .option('--reason <text>');
      parser.parse(actionWords(ACTIONS.split, { region: 2, key, reason }), { from: 'user' });
      expect([parser.args, parser.opts()]).toEqual([['ctl', 'region', 'split', '2'], { key, reason }]);
    }),
  );
  expect(wordsOf(LOOKS.region, { region: '--watch' })).toBeUndefined();
  expect(wordsOf(LOOKS.region, {})).toBeUndefined();
});

test('a shell reads the shown line as the words that are run', () => {
  const words = ['--reason=-x', "it's $HOME", '~', 'a\nb', '*', 'ü "x" \\', '#', '{a,b}'];
  const script = `braid() { printf '%s\\0' "$@"; }; ${commandLine(words)}`;
  expect(execFileSync('sh', ['-c', script], { encoding: 'utf8' }).split('\0').slice(0, -1)).toEqual(words);
});
