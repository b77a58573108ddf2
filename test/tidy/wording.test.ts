/** Messages, help texts, labels and the manual use the standard term of the field, not the words that it replaced. */
import { parse } from '@babel/parser';
import { expect, test } from 'vitest';
import { isIn, listFiles, readText, stripCode } from './source-tree.ts';

/** Each replaced word, and what to write instead. */
const REPLACED: readonly (readonly [RegExp, string])[] = [
  [/\b(go|goes|going|went) on\b/, 'continue, resume'],
  [/\banew\b/, 'again'],
  [/\bfor good\b/, 'permanently'],
  [/\bat once\b/, 'immediately, simultaneously'],
  [/\bby (itself|themselves)\b/, 'automatically'],
  [/\bunder way\b/, 'in progress, in flight'],
  [/\bcarried out\b/, 'executed'],
  [/\bdamage[ds]?\b/, 'corrupt, corruption'],
  [/\bborders?\b/, 'boundary'],
  [/\b(an|the|another) authority\b|\bauthorities\b/, 'CA'],
  [/\bplacement members?\b|\bthe placement service\b/, 'PD member, PD'],
  [/\b(the|its) lead\b/, 'leadership'],
  [/\bbehind (an?|the|its?|them|this|that)\b/, 'after; "behind" is only for lagging'],
  [/\bsilent\b/, 'down, unreachable'],
  [/\blately\b/, 'recently'],
  [/\bmend(s|ed)?\b/, 'fix'],
  [/\b(people|somebody|whoever)\b/, 'the administrator, the caller, the leader'],
  [/\b(deputy|deputies|naps?|dozes?)\b/, 'fast path, hibernation'],
  [/\bexclude each other\b/, 'cannot be used together'],
  [/\bneighbour/, 'neighbor'],
];

/** Programs read these texts, so they cannot change. */
const FIXED_TEXTS: ReadonlySet<string> = new Set([
  // The value of the label `process` of a metric.
  'placement member ',
]);

/** `silent` is the name of a log level. */
const LOG_LEVELS = 'warn, error, silent';

const findingsIn = (place: string, text: string): string[] =>
  REPLACED.flatMap(([pattern, instead]) => {
    const found = pattern.exec(text.toLowerCase().replace(LOG_LEVELS, ''));
    return found === null ? [] : [`${place}: "${found[0]}" (write: ${instead})`];
  });

interface Token {
  readonly type: { readonly label?: string };
  readonly value?: unknown;
  readonly loc: { readonly start: { readonly line: number } };
}

/** A literal without a space is a name or an enumerated value, which is not prose. */
function findingsInSource(path: string, source: string): string[] {
  // Parsing every file would take seconds, so files without a candidate outside their comments are skipped.
  if (findingsIn(path, stripCode(source, true).replaceAll(/\s+/g, ' ')).length === 0) {
    return [];
  }
  const { tokens } = parse(source, {
    sourceType: 'module',
    tokens: true,
    plugins: path.endsWith('.tsx') ? ['typescript', 'jsx'] : ['typescript'],
  });
  return (tokens as Token[]).flatMap(({ type, value, loc }) =>
    ['string', '...${', '...`', 'jsxText'].includes(type.label ?? '') &&
    typeof value === 'string' &&
    value.includes(' ') &&
    !FIXED_TEXTS.has(value.replaceAll(/^[`}]|(`|\$\{)$/g, ''))
      ? findingsIn(`${path}:${loc.start.line}`, value.replaceAll(/\s+/g, ' '))
      : [],
  );
}

/** Code spans and link targets hold names, which stay as they are. */
const findingsInPage = (path: string): string[] =>
  readText(path)
    .split('\n')
    .flatMap((line, i) => findingsIn(`${path}:${i + 1}`, line.replaceAll(/`[^`]*`|\]\([^)]*\)/g, '')));

test('replaced words are found in strings, templates and JSX, but not in comments or names', () => {
  const source = "// for good\nconst a = ['damaged', 'it goes on', `${a} anew`, <p>led at\n once</p>];";
  expect(findingsInSource('a.tsx', source).map((finding) => finding.split('"')[1])).toEqual([
    'goes on',
    'anew',
    'at once',
  ]);
});

test('the texts of the program have no replaced word', () => {
  const paths = listFiles('src').filter((path) => /\.tsx?$/.test(path) && !isIn(path, 'src/gen'));
  expect(paths.flatMap((path) => findingsInSource(path, readText(path)))).toEqual([]);
});

test('the pages for users have no replaced word', () => {
  const manual = listFiles('docs').filter((path) => path.endsWith('.md'));
  const paths = ['README.md', 'observability/runbook.md', 'observability/alerts.yml', ...manual];
  expect(paths.flatMap(findingsInPage)).toEqual([]);
});
