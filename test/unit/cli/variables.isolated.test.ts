/** Only the connection, credentials, output and servers have environment variables. */
import type { Command } from 'commander';
import { afterEach, expect, test, vi } from 'vitest';
import { COMMAND_GROUPS } from '../../../src/cli/command-groups.ts';
import type { App } from '../../../src/cli/command.ts';
import { buildProgram } from '../../../src/cli/program.ts';
import { FakeAdmin } from './fake-admin.ts';
import { MemorySink, type RunOutcome } from './harness.ts';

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

/** Returns the flags with which a command would run, or its refusal. */
async function flagsOf(line: string, env: Readonly<Record<string, string>>): Promise<unknown> {
  Object.entries(env).forEach(([name, value]) => vi.stubEnv(name, value));
  const words = line.split(' ');
  const io = { stdout: new MemorySink(), stderr: new MemorySink(), env };
  const program = buildProgram({ io, isTyped: (name: string) => words.includes(name) } as unknown as App, ALL_COMMANDS);
  let flags: unknown;
  const intercept = (command: Command): void => {
    command.action(() => void (flags = command.opts()));
    command.commands.forEach(intercept);
  };
  program.commands.forEach(intercept);
  return program.parseAsync(words, { from: 'user' }).then(
    () => flags,
    (error: unknown) => error,
  );
}

test.each([
  ['put k v', 'BRAID_TTL', '1h'],
  ['backup dir', 'BRAID_PREFIX', 'a'],
  ['scan a m', 'BRAID_PREFIX', 'a'],
  ['scan --limit 5', 'BRAID_LIMIT', '1'],
  ['del --start a', 'BRAID_END', 'b'],
  ['del --prefix a', 'BRAID_YES', '0'],
  ['restore dir', 'BRAID_DRY_RUN', 'false'],
  ['ctl store list', 'BRAID_WHERE', ''],
])('%s refuses %s', async (line, name, value) => {
  expect(await flagsOf(line, { [name]: value })).toMatchObject({
    message: expect.stringContaining(name),
    hint: expect.stringContaining(`unset ${name}`),
  });
});

test.each([
  ['get k', { BRAID_PD: 'a:1', BRAID_TIMEOUT: '2s', BRAID_YES: '1' }, { pd: 'a:1', timeout: 2000 }],
  ['backup dir', { BRAID_KEY_FILE: 'key' }, { keyFile: 'key' }],
  ['server', { BRAID_ADDR: 'a:1', BRAID_LABELS: 'zone=a' }, { addr: 'a:1', labels: 'zone=a' }],
  ['archive run dir', { BRAID_SUPERVISED: '1' }, { supervised: true }],
])('%s takes its connection, credentials and settings from %j', async (line, env, flags) => {
  expect(await flagsOf(line, env)).toMatchObject(flags);
});

test('a refused variable changes nothing, and is a usage error', async () => {
  const { code, stderr } = await run('ctl store drain 3', { BRAID_YES: '0' });
  expect([code, stderr]).toEqual([
    (await run('ctl store drain 3 --unknown', {})).code,
    expect.stringContaining('BRAID_YES'),
  ]);
});
