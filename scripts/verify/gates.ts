/** The gates of each depth, grouped into stages. Stages run in order, and the gates of a stage run two at a time. */
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';

export const ROOT: string = fileURLToPath(new URL('../..', import.meta.url));
const MINUTE_MS = 60_000;
/** The commit of version 0.15.0. */
const LAST_RELEASE = 'f8006f4a';
/** An interrupted soak run loses only the shards that were running. */
const SOAK_SHARDS = 6;

export type Depth = 'quick' | 'long' | 'soak';

export interface Gate {
  readonly name: string;
  /** A check only passes or fails. Vitest reports its tests. An optional script is skipped if it does not exist. */
  readonly type: 'check' | 'vitest' | 'optional-script';
  readonly command: readonly [program: string, ...args: string[]];
  /** The Vitest projects that the gate runs. */
  readonly projects?: readonly string[];
  /** The gate runs only a share of its projects' files. This is the name of all the shares together. */
  readonly shardOf?: string;
  /** A gate that hangs is stopped after this time. It is several times what the gate needs on an idle machine. */
  readonly limitMs: number;
  /** The gate runs at low priority, so that it uses the processor time that the gate beside it leaves. */
  readonly isBackground?: boolean;
  /** The gate's tests skip themselves if a tool is missing, and that is not a failure. */
  readonly maySkipAll?: boolean;
}

/** Returns the path of a package's executable, so that it can run under this Node without a shell. */
function binary(packageName: string, name: string = packageName): string {
  const manifestPath = createRequire(import.meta.url).resolve(`${packageName}/package.json`);
  const { bin } = JSON.parse(readFileSync(manifestPath, 'utf8')) as { bin: string | Record<string, string> };
  return join(dirname(manifestPath), typeof bin === 'string' ? bin : (bin[name] as string));
}

function check(name: string, ...args: string[]): Gate {
  return { name, type: 'check', command: [process.execPath, ...args], limitMs: 5 * MINUTE_MS };
}

function vitest(name: string, projects: readonly string[], limitMinutes: number): Gate {
  const selection = projects.flatMap((project) => ['--project', project]);
  const command = [process.execPath, binary('vitest'), 'run', ...selection] as const;
  return { name, type: 'vitest', command, projects, limitMs: limitMinutes * MINUTE_MS };
}

/** Divides a stage of Vitest gates into consecutive stages. */
function inShards(count: number, stage: readonly Gate[]): readonly (readonly Gate[])[] {
  if (count === 1) {
    return [stage];
  }
  return Array.from({ length: count }, (_, i) =>
    stage.map((gate) => ({
      ...gate,
      name: `${gate.name}-${i + 1}`,
      shardOf: gate.name,
      command: [...gate.command, `--shard=${i + 1}/${count}`],
    })),
  );
}

const build = check('build', 'scripts/build.js');

/** Checks the build against earlier releases. Their packages and data are beside the project, if they are present. */
const releases = (...only: string[]): Gate => ({
  name: 'releases',
  type: 'optional-script',
  command: ['bash', join(ROOT, '..', 'shared', 'compat', 'check'), ...only],
  limitMs: 30 * MINUTE_MS,
});

export function stagesOf(depth: Depth): readonly (readonly Gate[])[] {
  if (depth === 'quick') {
    return [
      [
        check('lint', binary('oxlint'), '--type-aware', '--deny-warnings'),
        check('types', binary('typescript', 'tsc'), '--noEmit'),
        build,
        check('generated', 'scripts/gen.js', '--check'),
        check('page-types', binary('typescript', 'tsc'), '-p', 'src/dashboard/page'),
        check('format', binary('@biomejs/biome', 'biome'), 'format', '.'),
      ],
      // The simulation uses the processor time that the other two gates leave, one after the other.
      [
        vitest('unit', ['unit', 'unit-isolated', 'conformance', 'contract'], 20),
        { ...vitest('simulation', ['scenario', 'sim', 'property'], 40), isBackground: true },
        vitest('integration', ['integration-paired', 'integration'], 20),
      ],
    ];
  }
  const scale = depth === 'soak' ? 3 : 1;
  return [
    [build],
    // Tests with real processes wait for timers much of the time. Tests on virtual time use that time, and their
    // results do not depend on how much of it they get.
    ...inShards(depth === 'soak' ? SOAK_SHARDS : 1, [
      vitest('integration', ['integration'], 60 * scale),
      { ...vitest('simulation', ['scenario', 'sim', 'property'], 60 * scale), isBackground: true },
    ]),
    // Compiling the Go clients and checking the releases would disturb tests that race a clock, and this stage has none.
    [
      vitest(
        'integration-paired',
        ['integration-paired', 'contract', 'unit', 'unit-isolated', 'conformance'],
        45 * scale,
      ),
      { ...vitest('tikv-clients', ['tikv-clients'], 30), maySkipAll: true },
      depth === 'soak' ? releases() : releases(LAST_RELEASE),
    ],
  ];
}
