/** What the help lists is what there is, and what a command loads is what it needs. */
import { type Metafile, build } from 'esbuild';
import { Command } from 'commander';
import { beforeAll, describe, expect, test, vi } from 'vitest';
import { candidates } from '../../../src/cli/completion.ts';
import { addOutline, outlineOf } from '../../../src/cli/outline.ts';
import { COMMAND_GROUPS, commandsFor } from '../../../src/cli/command-groups.ts';
import { buildProgram } from '../../../src/cli/program.ts';
import { MemorySink } from './harness.ts';

// The code of all commands is read here, that of servers, too.
vi.setConfig({ testTimeout: 60_000, hookTimeout: 60_000 });

const unused = (): Promise<never> => Promise.reject(new Error('unused'));
const app = {
  io: {
    env: {},
    stdout: new MemorySink(),
    stderr: new MemorySink(),
    stdin: (async function* () {})(),
    isStdinTerminal: false,
    signal: new AbortController().signal,
  },
  connector: { data: unused, admin: unused },
  exitCode: 0,
} as const;

test('commands are listed as they are', async () => {
  const listed = buildProgram({ ...app }, await commandsFor(['--help'])).helpInformation();
  const all = await Promise.all(COMMAND_GROUPS.map(({ load }) => load()));
  expect(listed).toBe(buildProgram({ ...app }, all).helpInformation());
});

test('the help has every command in a section with a description', async () => {
  const program = buildProgram({ ...app }, await Promise.all(COMMAND_GROUPS.map(({ load }) => load())));
  const ctl = program.commands.find((one) => one.name() === 'ctl') as Command;
  const shownIn = (parent: Command): Command[] => parent.createHelp().visibleCommands(parent);
  const shown = [...shownIn(program), ...shownIn(ctl)];
  const isUnexplained = (one: Command): boolean =>
    one.helpGroup() === '' || !/^[A-Z]\S+ \S+/.test(one.summary() || one.description());
  expect(shown.filter(isUnexplained).map((one) => one.name())).toEqual([]);
  expect(shown[0]?.name()).toBe('dev');
  expect(ctl.commands.filter((one) => !shown.includes(one)).map((one) => one.name())).toEqual([]);
});

test.each(COMMAND_GROUPS)('a group has the commands it lists: $commands.0.usage', async ({ commands, load }) => {
  const program = new Command();
  (await load())(program, { ...app });
  expect(program.commands.map((command) => command.name())).toEqual(commands.map(({ usage }) => usage.split(' ')[0]));
});

test('an outline completes every word as its command does', async () => {
  const real = new Command();
  for (const group of COMMAND_GROUPS) {
    (await group.load())(real, { isTyped: () => true } as never);
  }
  const copy = new Command();
  for (const outline of structuredClone(outlineOf(real)).commands) {
    addOutline(copy, outline);
  }
  const lines = (command: Command): string[][] => [
    [''],
    ['--'],
    ['x', ''],
    ...command.options.map(({ long = '' }) => [long, '']),
    ...command.commands.flatMap((child) => lines(child).map((words) => [child.name(), ...words])),
  ];
  const typed = lines(real);
  expect(typed.length).toBeGreaterThan(1000);
  expect(typed.map((words) => candidates(copy, words))).toEqual(typed.map((words) => candidates(real, words)));
});

/** Follows what is loaded at once; dynamic imports wait until somebody needs them. */
describe('code that is loaded', () => {
  let outputs: Metafile['outputs'];

  beforeAll(async () => {
    const { metafile } = await build({
      entryPoints: ['src/cli/main.ts'],
      bundle: true,
      splitting: true,
      packages: 'external',
      platform: 'node',
      format: 'esm',
      outdir: 'dist/cli',
      write: false,
      metafile: true,
    });
    ({ outputs } = metafile);
  });

  /** Packages and rooms of `src` that come with a file. */
  function loadedWith(source: string): {
    readonly packages: string[];
    readonly rooms: string[];
    readonly bytes: number;
  } {
    const first = Object.keys(outputs).find((name) => outputs[name]?.entryPoint === source);
    expect(first, `${source} is loaded when it is needed`).toBeDefined();
    const packages = new Set<string>();
    const rooms = new Set<string>();
    const files = [first as string];
    let bytes = 0;
    for (const file of files) {
      const { imports, inputs, bytes: size } = outputs[file] as Metafile['outputs'][string];
      bytes += size;
      for (const path of Object.keys(inputs)) {
        rooms.add(path.split('/')[1] as string);
      }
      for (const { path, kind, external } of imports) {
        if (kind === 'import-statement' && external === true && !path.startsWith('node:')) {
          packages.add(path);
        } else if (kind === 'import-statement' && external !== true && !files.includes(path)) {
          files.push(path);
        }
      }
    }
    return { packages: [...packages].toSorted(), rooms: [...rooms].toSorted(), bytes };
  }

  test.each(['src/cli/in-process.ts', 'src/cli/kv/commands.ts', 'src/cli/ctl/commands.ts', 'src/cli/completion.ts'])(
    'with %s is the command tree alone',
    (source) => {
      const { packages, rooms } = loadedWith(source);
      expect(packages).toEqual(['commander', 'fast-string-width', 'fastest-levenshtein']);
      // Names, limits and errors of the client, but nothing that speaks to a cluster.
      expect(
        rooms.filter((room) => ['gen', 'engine', 'raft', 'region', 'store', 'pd', 'server'].includes(room)),
      ).toEqual([]);
    },
  );

  test('to describe the servers has their settings, but no database and no network', () => {
    const { packages, rooms } = loadedWith('src/cli/run/index.ts');
    expect(packages).toEqual(['commander', 'fast-string-width', 'fastest-levenshtein', 'smol-toml']);
    expect(rooms).not.toContain('gen');
  });

  test('to ask a cluster has no part of a server', () => {
    const { packages, rooms } = loadedWith('src/client/real.ts');
    expect(packages).toEqual(['@bufbuild/protobuf/wire', '@grpc/grpc-js', 'fastest-levenshtein', 'sorted-btree']);
    expect(rooms.filter((room) => ['engine', 'region', 'store', 'pd', 'server', 'cli'].includes(room))).toEqual([]);
  });

  test('for the help is small', () => {
    expect(loadedWith('src/cli/in-process.ts').bytes).toBeLessThan(200_000);
  });
});
