/** Every command that the README and the pages under docs/ show exists, with the flags that it is shown with. */
import { readFileSync } from 'node:fs';
import type { Command } from 'commander';
import { expect, test } from 'vitest';
import { REFERENCE_PAGES } from '../../../scripts/reference-pages.ts';
import { buildProgram } from '../../../src/cli/program.ts';
import { registerOfflineCommands } from '../../../src/cli/offline/index.ts';
import { registerRunCommands } from '../../../src/cli/run/index.ts';
import { listFiles } from '../../tidy/source-tree.ts';
import { CLUSTER_COMMANDS, MemorySink } from './harness.ts';

const ROOT = new URL('../../../', import.meta.url);
const PAGES = [
  'README.md',
  'observability/runbook.md',
  ...listFiles('docs').filter((path) => !REFERENCE_PAGES.has(path)),
].filter((path) => path.endsWith('.md'));

const program = buildProgram(
  {
    io: {
      env: {},
      stdout: new MemorySink(),
      stderr: new MemorySink(),
      stdin: (async function* () {})(),
      isStdinTerminal: false,
      signal: new AbortController().signal,
    },
    connector: { data: () => Promise.reject(new Error('unused')), admin: () => Promise.reject(new Error('unused')) },
    exitCode: 0,
  },
  [...CLUSTER_COMMANDS, registerOfflineCommands, registerRunCommands],
);

/** Words of every `braid …` in the blocks of a page, and in its text where one is written out. */
function shownOn(path: string): string[][] {
  const text = readFileSync(new URL(path, ROOT), 'utf8');
  const lines = [...text.matchAll(/^```sh\b[^\n]*\n(.*?)^```$/gms)].flatMap(([, block]) =>
    (block as string).split('\n'),
  );
  const inText = [...text.replaceAll(/^```.*?^```$/gms, '').matchAll(/`(braid [^`]+)`/g)].map(
    ([, code]) => code as string,
  );
  return [...lines, ...inText]
    .flatMap((line) => line.replace(/\s#.*$/, '').split(/\s(?:\||&&|&|>)(?:\s|$)|"?\$\(|\)"?(?= --|$)|<\(/))
    .map((part) => /^(?:npx )?braid (.+)$/.exec(part.trim())?.[1])
    .filter((words) => words !== undefined)
    .map((words) => words.trim().split(/\s+(?=(?:[^']*'[^']*')*[^']*$)(?=(?:[^"]*"[^"]*")*[^"]*$)/));
}

function find(words: readonly string[]): { readonly command: Command; readonly rest: readonly string[] } {
  let command = program;
  let at = 0;
  for (; at < words.length; at++) {
    const child = command.commands.find((one) => one.name() === words[at]);
    if (child === undefined) {
      break;
    }
    command = child;
  }
  return { command, rest: words.slice(at) };
}

test.each(PAGES)('%s shows commands that exist, with flags that they have', (path) => {
  for (const words of shownOn(path)) {
    const { command, rest } = find(words);
    const [next] = rest;
    // A group takes no arguments of its own: a word behind it is a command that does not exist.
    const isMissing =
      command.commands.length > 0 && command.registeredArguments.length === 0 && /^[a-z]/.test(next ?? '');
    expect(isMissing, words.join(' ')).toBe(false);
    for (const word of rest.filter((one) => /^--?[a-z]/.test(one))) {
      const isKnown =
        ['--help', '--version'].includes(word) ||
        [command, program].some((one) => one.options.some(({ long, short }) => long === word || short === word));
      expect(isKnown, `${words.join(' ')}: ${word}`).toBe(true);
    }
  }
});

test('commands are found on the pages', () => {
  expect(PAGES.flatMap(shownOn).length).toBeGreaterThan(100);
});
