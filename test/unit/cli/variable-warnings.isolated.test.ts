/** A command warns when an environment variable selects its data or confirms its change. */
import type { Command } from 'commander';
import { afterEach, expect, test, vi } from 'vitest';
import { COMMAND_GROUPS } from '../../../src/cli/command-groups.ts';
import type { App } from '../../../src/cli/command.ts';
import { buildProgram } from '../../../src/cli/program.ts';
import { warnsAboutVariable } from '../../../src/cli/variable-warnings.ts';
import { FakeAdmin } from './fake-admin.ts';
import { MemorySink, type RunOutcome } from './harness.ts';

/** Flags that neither select data nor confirm a change. Add a new flag here, or to a list in `variable-warnings.ts`. */
const PLAIN_SETTINGS: ReadonlySet<string> = new Set(
  `absent addr advertise-addr all-replicas answer-timeout automatic balance base-every batch by certificate-notice checkpoint-every clients
  columns concurrency config consistent context count dashboard-addr data-dir dead-letter debug delimiter detach details duration
  encoding epoch-ahead expect expect-epoch expect-version fail-below fields for format full-state-max header heartbeat ids-ahead
  if-absent if-revision index initial-cluster interval isolation join kafka keep-finished keep-paused keep-topics key-column key-format
  key-file key-index keys labels leader line-end load location-labels log-file log-level max-lag max-retention max-uncommitted memory-shares
  name no-header no-headers no-trim no-wait off offer-timeout on-duplicate on-expired on-membership-loss on-refused output page-size
  partitions-per-task pd pd-members persist pod-names port-base positions previous print progress proxy-threshold quiet quote rate
  reason rebalance-delay region-size rejects resolved retention reverse role rounds rows save scan-limit seed session-timeout sink
  sort-by stale-after status-addr stores supervised tasks-max tasks-min then time-ahead timeout tls-ca tls-cert tls-key top trim ttl txn-addr
  txn-advertise-addr use value-as value-columns value-format value-size values verbose wait warmup watch workers zone`.split(
    /\s+/,
  ),
);

const ALL_COMMANDS = await Promise.all(COMMAND_GROUPS.map(({ load }) => load()));

afterEach(() => {
  vi.unstubAllEnvs();
});

/** Commander reads the variables from the process, so they are set there too. */
function run(line: string, env: Readonly<Record<string, string>>): Promise<RunOutcome> {
  for (const [name, value] of Object.entries(env)) {
    vi.stubEnv(name, value);
  }
  return new FakeAdmin().run(line.split(' '), { env });
}

const flagsWithVariable = (command: Command): string[] => [
  ...command.options.filter(({ envVar }) => envVar !== undefined).map((option) => option.name()),
  ...command.commands.flatMap(flagsWithVariable),
];

test('every flag that has a variable either warns about it or is listed as a plain setting', () => {
  const app = { io: { stdout: new MemorySink(), stderr: new MemorySink() } } as unknown as App;
  const program = buildProgram(app, ALL_COMMANDS);
  const flags = new Set(flagsWithVariable(program));
  expect(flags).toContain('prefix');
  expect([...flags].filter((name) => warnsAboutVariable(name) === PLAIN_SETTINGS.has(name))).toEqual([]);
});

test('a selection from a variable applies, and is reported even with --quiet', async () => {
  const { code, stdout, stderr } = await run('ctl maintenance pause -q -o name', { BRAID_PREFIX: 'a' });
  expect([code, stdout === '']).toEqual([0, false]);
  expect(stderr).toBe(
    'WARNING: the environment variable BRAID_PREFIX="a" sets --prefix, which selects what this command acts on. Unset it if that is not intended.\n',
  );
});

test('a confirmation from a variable is reported with its value, which does not matter', async () => {
  expect(await run('ctl store drain 3 -q', { BRAID_YES: '0' })).toMatchObject({
    code: 0,
    stderr: expect.stringMatching(/^WARNING: the environment variable BRAID_YES="0" sets --yes\. /),
  });
});

test.each([
  ['the flag overrides it', 'ctl maintenance pause --prefix b -q', { BRAID_PREFIX: 'a' }],
  ['an argument overrides it', 'ctl maintenance pause 2 -q', { BRAID_PREFIX: 'a' }],
  ['the command has no such flag', 'ctl store list -q', { BRAID_PREFIX: 'a', BRAID_YES: '1' }],
  ['it is a plain setting', 'ctl store list -q', { BRAID_OUTPUT: 'json' }],
])('a variable is not reported if %s', async (_, line, env) => {
  expect(await run(line, env)).toMatchObject({ code: 0, stderr: '' });
});

/** Returns the flags with which a command would run. */
async function flagsOf(line: string): Promise<object> {
  const words = line.split(' ');
  const io = { stdout: new MemorySink(), stderr: new MemorySink(), env: {} };
  const program = buildProgram({ io, isTyped: (name: string) => words.includes(name) } as unknown as App, ALL_COMMANDS);
  let flags = {};
  program.hook('preAction', (_, command) => {
    flags = command.opts();
    throw new Error('parsed');
  });
  await expect(program.parseAsync(words, { from: 'user' })).rejects.toThrow('parsed');
  return flags;
}

test.each([
  ['ctl region merge 4 2', 'PREFIX=a START=a END=b'],
  ['ctl region merge --start a', 'PREFIX=a DETACH=1'],
  ['ctl region list a', 'PREFIX=a'],
  ['ctl maintenance pause 2', 'PREFIX=a KEY=a PARTITION=p STORE=1'],
  ['ctl maintenance status --store 1', 'PREFIX=a'],
  ['ctl maintenance reload 2 4', 'PREFIX=a CANCEL=1'],
  ['ctl maintenance migrate 2 --to-engine lmdb', 'END=a TO_STORE=1 FROM_STORE=2'],
  ['ctl store drain 3 --detach -v', 'WAIT=1 QUIET=1'],
  ['ctl get users --watch', 'SORT_BY=name'],
  ['pd --join 127.0.0.1:1', 'INITIAL_CLUSTER=a'],
  ['scan a m', 'PREFIX=a'],
  ['count a', 'PREFIX=a'],
  ['del k', 'PREFIX=a START=a END=b'],
  ['cas k v --absent', 'EXPECT=a'],
  ['touch k --persist', 'TTL=1h'],
  ['watch a --initial', 'KEY=k STREAM=s EARLIEST=1'],
  ['stream create s --start a', 'PREFIX=a'],
  ['archive changes dir --key k', 'PREFIX=a'],
  ['import file --header-row 2', 'NO_HEADER=1'],
  ['restore dir --on-conflict keep', 'EXACT=1'],
])('%s overrides %s', async (line, variables) => {
  const expected = await flagsOf(line);
  for (const [name, value] of variables.split(' ').map((one) => one.split('='))) {
    vi.stubEnv(`BRAID_${name}`, value);
  }
  expect(await flagsOf(line)).toEqual(expected);
});

test.each([
  ['del k', 'BRAID_DRY_RUN', { dryRun: true }],
  ['del --start 0', 'BRAID_END', { end: '1' }],
  ['ctl maintenance reload 2', 'BRAID_STORE', { store: '1' }],
  ['restore dir --on-conflict replace', 'BRAID_EXACT', { exact: true }],
])('%s keeps %s', async (line, name, flags) => {
  vi.stubEnv(name, '1');
  expect(await flagsOf(line)).toMatchObject(flags);
});
