/** The conventions by which tests run the examples of the manual. */
import { expect, test } from 'vitest';
import { matchesShown, stepsOf } from '../support/manual-page.ts';

const block = (info: string, code: string): string => `\`\`\`${info}\n${code}\n\`\`\`\n`;

test('a page yields its files, commands, exit codes and output', () => {
  const page = [
    block('js file=a.mjs', 'code'),
    block('ts', 'only an illustration'),
    block('sh', '# a comment\nnode a.mjs\nbraid get x   # exit code 5'),
    block('text output', 'shown'),
    block('sh skip', 'never'),
    block('text output', 'belongs to the skipped block'),
    block('sh long', 'slow'),
  ].join('\n');
  const quick = [
    { type: 'file', name: 'a.mjs', text: 'code\n' },
    {
      type: 'commands',
      commands: [
        { line: 'node a.mjs', exitCode: 0 },
        { line: 'braid get x   # exit code 5', exitCode: 5 },
      ],
      output: { text: 'shown\n', varies: false },
    },
  ];
  expect(stepsOf(page, false)).toEqual(quick);
  expect(stepsOf(page, true)).toEqual([...quick, { type: 'commands', commands: [{ line: 'slow', exitCode: 0 }] }]);
  expect(() => stepsOf(block('text output', 'x'), false)).toThrow('does not follow');
});

test('a page starts and stops processes, and runs hidden commands', () => {
  const page = `${block('sh background', 'pd\nstore')}<!-- test: run put -->\n<!-- test: stop pd -->\n<!-- test: start pd -->\n`;
  expect(stepsOf(page, false)).toEqual([
    { type: 'start', lines: ['pd', 'store'] },
    { type: 'commands', commands: [{ line: 'put', exitCode: 0 }] },
    { type: 'stop', text: 'pd' },
    { type: 'start', lines: ['pd'] },
  ]);
  expect(() => stepsOf('<!-- test: rnu put -->', false)).toThrow('not rnu');
});

test.each([
  ['a   b\n\nc', 'a b\nc\n', false, true],
  ['a\nwarning\nb\n', 'a\nb\n', false, false],
  ['a\nb\nextra\n', 'a\nb\n', false, false],
  ['a\nx\ny\nb\n', 'a\n...\nb\n', false, true],
  ['token=1f\n', 'token=...\n', false, true],
  ['token=1f\nmore\n', 'token=...\n', false, false],
  ['id 5\n', 'id 4\n', false, false],
  ['id 15, 1.5 MiB in 250ms\n', 'id 4, 12 B in 1.1s\n', true, true],
  ['id 5 down\n', 'id 4 up\n', true, false],
])('the output %j against the shown %j, varies: %s, matches: %s', (actual, text, varies, matches) => {
  expect(matchesShown(actual, { text, varies })).toBe(matches);
});
