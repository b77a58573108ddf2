import type { Command } from 'commander';
import { expect, test } from 'vitest';
import type { App } from '../../../src/cli/command.ts';
import { COMMAND_GROUPS } from '../../../src/cli/command-groups.ts';
import { refuseOptionsAsValues } from '../../../src/cli/missing-values.ts';
import { buildProgram } from '../../../src/cli/program.ts';
import { FakeCluster } from '../client/fake-cluster.ts';
import { runAlone, runOn } from './harness.ts';

const program = buildProgram({ io: { env: {} } } as App, await Promise.all(COMMAND_GROUPS.map(({ load }) => load())));

test.each([
  ['del --start --end --yes', '--start', '--end'],
  ['del --start a --end --yes', '--end', '--yes'],
  ['del --yes --start --end=z', '--start', '--end'],
  ['del --yes --prefix --dry-run', '--prefix', '--dry-run'],
  ['del --yes --start -qv', '--start', '-qv'],
  ['del --yes --start -ojson', '--start', '-ojson'],
  ['del --yes --start --help', '--start', '--help'],
  ['-q del --yes --start', '--start', '-q'],
  ['--context --debug del k', '--context', '--debug'],
  ['scan -qo -v', '--output', '-v'],
])('%s is refused before it connects', async (line, flag, other) => {
  const { code, stderr } = await runAlone(line.split(' '));
  expect(code).toBe(1);
  expect(stderr).toContain(`${flag} has no value, because the option ${other} follows it`);
  expect(stderr).toContain(`write ${flag}=${other}`);
});

test('no option of any command takes an option as its value', () => {
  const lines = (command: Command, path: readonly string[]): string[][] => [
    ...command.options.filter(({ required }) => required).map(({ long = '' }) => [...path, long, long]),
    ...command.commands.flatMap((child) => lines(child, [...path, child.name()])),
  ];
  const all = lines(program, []);
  expect(all.length).toBeGreaterThan(1000);
  for (const line of all) {
    expect(() => refuseOptionsAsValues(program, line), line.join(' ')).toThrow('has no value');
  }
});

test.each([
  'scan --sort-by -oldest',
  'scan --sort-by -value',
  'scan --prefix --other',
  'cas k v --expect -5',
  'put k -- --ttl --debug',
  'lock name -- env --timeout --debug',
  'import f --delimiter - --header',
])('%s has no option as a value', (line) => {
  expect(() => refuseOptionsAsValues(program, line.split(' '))).not.toThrow();
});

test('a value that looks like an option follows an equals sign', async () => {
  const cluster = new FakeCluster();
  for (const key of ['--a', '--end', 'z']) {
    await runOn(cluster, ['put', '--', key, 'v']);
  }
  expect((await runOn(cluster, ['del', '--start=--end', '--end', '-1', '--yes'])).code).toBe(0);
  expect((await runOn(cluster, ['scan', '-o', 'name'])).stdout).toBe('--a\nz\n');
});
