/** Formats the report at the end of a run. */
import type { GateResult } from './run-gate.ts';

const SLOWEST_FILES = 10;
const SLOW_TEST_SECONDS = 2;

const time = (seconds: number): string => `${seconds.toFixed(1).padStart(7)} s`;

/** Returns tab-separated rows for all gates, files and slow tests, slowest first. A file counts from its first test to its last. */
export function durations(results: readonly GateResult[]): string {
  const rows = results.flatMap(({ name, seconds, files }) => [
    { seconds, cells: [name, '', ''] },
    ...files.flatMap((file) => [
      { seconds: file.seconds, cells: [name, file.path, ''] },
      ...file.tests
        .filter((test) => test.seconds >= SLOW_TEST_SECONDS)
        .map((test) => ({ seconds: test.seconds, cells: [name, file.path, test.title.replaceAll(/\s/g, ' ')] })),
    ]),
  ]);
  const lines = rows
    .toSorted((a, b) => b.seconds - a.seconds)
    .map(({ seconds, cells }) => [seconds.toFixed(1), ...cells].join('\t'));
  return ['seconds\tgate\tfile\ttest', ...lines, ''].join('\n');
}

export function summary(results: readonly GateResult[], wallSeconds: number): string {
  const files = results.flatMap((result) => result.files);
  const slowest = files.toSorted((a, b) => b.seconds - a.seconds).slice(0, SLOWEST_FILES);
  const failing = files.filter(({ hasFailed }) => hasFailed);
  const width = Math.max('wall time'.length, ...results.map(({ name }) => name.length));
  const total = (field: 'passed' | 'failed'): number => results.reduce((sum, result) => sum + result[field], 0);
  const section = (title: string, lines: readonly string[]): string[] =>
    lines.length === 0 ? [] : ['', title, ...lines.map((line) => `  ${line}`)];
  const gateLine = (result: GateResult): string => {
    const counts = (['passed', 'failed', 'skipped'] as const)
      .filter((field) => result[field] > 0)
      .map((field) => `${result[field]} ${field}`);
    return `${result.name.padEnd(width)} ${time(result.seconds)}  ${[result.note, ...counts].join(', ')}`;
  };
  return [
    ...section(
      'Slowest files',
      slowest.map(({ path, seconds }) => `${time(seconds)}  ${path}`),
    ),
    ...section(
      'Skipped tests',
      files.filter(({ skipped }) => skipped > 0).map(({ path, skipped }) => `${String(skipped).padStart(9)}  ${path}`),
    ),
    ...section(
      'Files with failures',
      failing.flatMap(({ path, failures }) => [path, ...failures.map((line) => `  ${line}`)]),
    ),
    ...section('Gates', [...results.map(gateLine), `${'wall time'.padEnd(width)} ${time(wallSeconds)}`]),
    '',
    `${total('passed')} passed, ${total('failed')} failed`,
  ].join('\n');
}
