/** `ctl explain code` knows every code of the source, wherever a new one is added. */
import { readFileSync, readdirSync } from 'node:fs';
import { describe, expect, test } from 'vitest';
import { EXIT_CODE_BUG, EXIT_CODE_STORAGE } from '../../../src/base/assert.ts';
import { ALL_CODES, explanationsOf } from '../../../src/cli/ctl/codes/index.ts';
import { MAINTENANCE_CODES } from '../../../src/codec/region-error.ts';
import { CONDITION_TYPES } from '../../../src/pd/documents/resource.ts';
import { END_REASON_CODES } from '../../../src/pd/schedule/operator/status.ts';
import { REFUSAL_CODES } from '../../../src/pd/schedule/verdict.ts';
import { STEP_REFUSALS } from '../../../src/meta/step-refusal.ts';
import { runAlone } from './harness.ts';

const SRC = new URL('../../../src/', import.meta.url);
const sources = readdirSync(SRC, { recursive: true, encoding: 'utf8' })
  .filter((path) => path.endsWith('.ts') && !path.startsWith('gen/') && !path.startsWith('cli/ctl/codes/'))
  .map((path) => readFileSync(new URL(path, SRC), 'utf8'));

/** Types and fields that hold codes: a union of words, perhaps composed ones. */
const UNIONS = [
  /\btype \w*(?:Code|Refusal|TlsProblem) =(\s*(?:\||')[^;{]+);/g,
  /\breadonly code:((?:\s*\|?\s*(?:'\w+'|`[^`]+`|[\w<]+\['code'\]>?))+);/g,
];
/** Words of errors that are thrown, and codes where they are given. */
const PLACES = [/\bsuper\(\s*'([A-Z]\w+)',/g, /\bcode: '([A-Z]\w+)'/g, /\bcode = '([A-Z]\w+)'/g];

const wordsIn = (text: string): readonly string[] =>
  [...text.matchAll(/'([\w-]+)'/g)].map(([, word]) => word as string);

/** `${'A' | 'B'}${'C' | 'D'}` stands for four words. */
const composedIn = (text: string): readonly string[] =>
  [...text.matchAll(/`((?:\$\{[^}]+\})+)`/g)].flatMap(([, parts]) =>
    [...(parts as string).matchAll(/\$\{([^}]+)\}/g)]
      .map(([, part]) => wordsIn(part as string))
      .reduce<readonly string[]>((all, words) => all.flatMap((one) => words.map((word) => one + word)), ['']),
  );

const found = new Set(
  sources.flatMap((text) => [
    ...UNIONS.flatMap((pattern) =>
      [...text.matchAll(pattern)].flatMap(([, union]) => [
        ...wordsIn((union as string).replaceAll(/`[^`]*`|\['code'\]|\/\*\*[^*]*\*\//g, '')),
        ...composedIn(union as string),
      ]),
    ),
    ...PLACES.flatMap((pattern) => [...text.matchAll(pattern)].map(([, word]) => word as string)),
  ]),
);

describe('the explained codes', () => {
  test('are found where the source has them', () => {
    const some = ['UndeterminedResult', 'RegionMerging', 'PeerDown', 'PartitionStalled', 'BadQuoting', 'own-expired'];
    expect(some.filter((code) => !found.has(code))).toEqual([]);
    expect(found.size).toBeGreaterThan(150);
  });

  test('are all there', () => {
    const known = new Set(ALL_CODES.map((entry) => entry.code));
    expect([...found, ...MAINTENANCE_CODES].filter((code) => !known.has(code))).toEqual([]);
  });

  test.each<[string, readonly string[]]>([
    ['placement service', REFUSAL_CODES],
    ['operator', END_REASON_CODES],
    ['store', Object.keys(STEP_REFUSALS)],
    ['ctl describe', CONDITION_TYPES],
    ['exit code', ['0', '1', '2', '3', '4', '5', String(EXIT_CODE_BUG), String(EXIT_CODE_STORAGE), '130']],
  ])('say what each means when it comes from: %s', (source, codes) => {
    const known = ALL_CODES.filter((entry) => entry.source === source).map((entry) => entry.code);
    expect(codes.filter((code) => !known.includes(code))).toEqual([]);
    // `NotInEffect` is the only condition that a Config document has and others have not.
    expect(known.filter((code) => !codes.includes(code) && code !== 'NotInEffect')).toEqual([]);
  });

  test('stand once for each speaker, with a meaning and a next step', () => {
    expect(new Set(ALL_CODES.map(({ code, source }) => `${source} ${code}`)).size).toBe(ALL_CODES.length);
    for (const entry of ALL_CODES) {
      expect(entry.meaning, entry.code).toMatch(/^[A-Z\d].*\.$/);
      expect(entry.next, entry.code).toMatch(/^\S.{3,}\.$/);
    }
  });

  test('are asked for as they are printed', () => {
    expect(explanationsOf('Refused: NotAdjacent')).toEqual(explanationsOf('notadjacent'));
    expect(explanationsOf('RegionNotFound').map((entry) => entry.source)).toEqual([
      'region',
      'placement service',
      'operator',
      'store',
    ]);
  });

  test('are suggested when a word is close to them', async () => {
    const outcome = await runAlone(['ctl', 'explain', 'code', 'quorum']);
    expect(outcome).toMatchObject({ code: 1, stdout: '' });
    expect(outcome.stderr).toContain('did you mean WouldLoseQuorum or RegionWithoutQuorum?');
    expect((await runAlone(['ctl', 'explain', 'code', 'NotAdjacnt'])).stderr).toContain('did you mean NotAdjacent?');
  });
});
