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
  txn-advertise-addr use value-as value-columns value-format value-size values verbose wait warmup watch workers`.split(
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
  ['the command has no such flag', 'ctl store list -q', { BRAID_PREFIX: 'a', BRAID_YES: '1' }],
  ['it is a plain setting', 'ctl store list -q', { BRAID_OUTPUT: 'json' }],
])('a variable is not reported if %s', async (_, line, env) => {
  expect(await run(line, env)).toMatchObject({ code: 0, stderr: '' });
});
