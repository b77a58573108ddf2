/** Runs one gate as a child process with a time limit, and counts its tests. */
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { setPriority } from 'node:os';
import { join, relative } from 'node:path';
import { type Depth, type Gate, ROOT } from './gates.ts';

const KILL_GRACE_MS = 5000;
const BACKGROUND_NICENESS = 10;

export interface GateResult {
  readonly name: string;
  readonly note: string;
  readonly seconds: number;
  readonly passed: number;
  readonly failed: number;
  readonly skipped: number;
  readonly files: readonly {
    readonly path: string;
    readonly seconds: number;
    readonly hasFailed: boolean;
    /** The title of each failed test, with the first line of its error. */
    readonly failures: readonly string[];
    readonly skipped: number;
    readonly tests: readonly { readonly title: string; readonly seconds: number }[];
  }[];
}

interface VitestReport {
  readonly numPassedTests: number;
  readonly numFailedTests: number;
  readonly numPendingTests: number;
  readonly testResults: readonly {
    name: string;
    status: string;
    startTime: number;
    endTime: number;
    assertionResults: readonly { status: string; title: string; duration?: number; failureMessages?: string[] }[];
  }[];
}

/** The process groups of the running gates. */
const groups = new Set<number>();

function signalGroup(pid: number, signal: NodeJS.Signals): void {
  try {
    process.kill(-pid, signal);
  } catch {
    // The group has already exited.
  }
}

for (const signal of ['SIGINT', 'SIGTERM'] as const) {
  process.on(signal, () => {
    groups.forEach((pid) => signalGroup(pid, 'SIGKILL'));
    process.exit(1);
  });
}

function lowerPriority(pid: number): void {
  setPriority(pid, BACKGROUND_NICENESS);
  try {
    // With autogroups, Linux divides the processor between sessions before it looks at the priority of a process.
    writeFileSync(`/proc/${pid}/autogroup`, String(BACKGROUND_NICENESS));
  } catch {
    // This system has no autogroups.
  }
}

/**
 * With `NODE_EXTRA_CA_CERTS`, Node.js parses those certificates at every start, which slows down every short command of braid.
 * The tests start thousands of processes, and only npm contacts other hosts. So they omit the variable if npm has its own certificates.
 */
function inheritedEnvironment(): NodeJS.ProcessEnv {
  const { NODE_EXTRA_CA_CERTS: extra, ...env } = process.env;
  if (extra === undefined) {
    return env;
  }
  const cafile = spawnSync('npm', ['config', 'get', 'cafile'], { env, encoding: 'utf8' });
  // Tests that give npm another prefix no longer read its global configuration.
  return cafile.status === 0 && cafile.stdout.trim() === extra ? { ...env, NPM_CONFIG_CAFILE: extra } : process.env;
}

let environment: NodeJS.ProcessEnv | undefined;

/** Resolves with the exit code, or with undefined if the gate was stopped at its time limit. */
async function run(gate: Gate, depth: Depth, moreArgs: readonly string[] = []): Promise<number | undefined> {
  const [program, ...args] = gate.command;
  environment ??= inheritedEnvironment();
  const child = spawn(program, [...args, ...moreArgs], {
    cwd: ROOT,
    stdio: ['ignore', 'inherit', 'inherit'],
    env: { ...environment, CI: '1', NO_COLOR: '1', TEST_DEPTH: depth },
    // The gate gets its own process group, so that stopping it also stops the processes it started.
    detached: true,
  });
  await once(child, 'spawn');
  const pid = child.pid as number;
  groups.add(pid);
  if (gate.isBackground === true) {
    lowerPriority(pid);
  }
  let isStopped = false;
  const timer = setTimeout(() => {
    isStopped = true;
    signalGroup(pid, 'SIGTERM');
    setTimeout(signalGroup, KILL_GRACE_MS, pid, 'SIGKILL').unref();
  }, gate.limitMs);
  await once(child, 'close');
  clearTimeout(timer);
  groups.delete(pid);
  return isStopped ? undefined : (child.exitCode ?? 1);
}

type Outcome = Partial<GateResult> & Pick<GateResult, 'note'>;

const failure = (code: number | undefined, note: string): Outcome => ({
  failed: 1,
  note: code === undefined ? 'stopped at its time limit' : note,
});

async function runVitest(gate: Gate, depth: Depth, scratch: string): Promise<Outcome> {
  const path = join(scratch, `${gate.name}.json`);
  const code = await run(gate, depth, ['--reporter=default', '--reporter=json', `--outputFile.json=${path}`]);
  if (!existsSync(path)) {
    return failure(code, 'exited without a report');
  }
  const report = JSON.parse(readFileSync(path, 'utf8')) as VitestReport;
  const counts = {
    passed: report.numPassedTests,
    failed: report.numFailedTests,
    skipped: report.numPendingTests,
    files: report.testResults.map(({ name, status, startTime, endTime, assertionResults }) => ({
      path: relative(ROOT, name),
      seconds: (endTime - startTime) / 1000,
      hasFailed: status === 'failed',
      failures: assertionResults
        .filter((one) => one.status === 'failed')
        .map(({ title, failureMessages }) => `${title}: ${failureMessages?.[0]?.split('\n', 1)[0] ?? ''}`),
      skipped: assertionResults.filter((one) => one.status === 'skipped' || one.status === 'pending').length,
      tests: assertionResults.map(({ title, duration }) => ({ title, seconds: (duration ?? 0) / 1000 })),
    })),
  };
  if (counts.failed > 0) {
    return { ...counts, note: 'failed' };
  }
  if (gate.maySkipAll === true && code === 0 && counts.passed === 0 && counts.skipped > 0) {
    return { ...counts, note: 'skipped' };
  }
  if (counts.passed === 0) {
    // A run without tests proves nothing.
    return { ...counts, ...failure(code, 'ran no tests') };
  }
  return { ...counts, ...(code === 0 ? { note: 'ok' } : failure(code, 'failed outside its tests')) };
}

async function outcomeOf(gate: Gate, depth: Depth, scratch: string): Promise<Outcome> {
  if (gate.type === 'vitest') {
    return runVitest(gate, depth, scratch);
  }
  const isScript = gate.type === 'optional-script';
  if (isScript && !existsSync(gate.command[1] as string)) {
    return { skipped: 1, note: 'skipped, because its script is not present' };
  }
  const code = await run(gate, depth);
  return code === 0 ? { passed: Number(isScript), note: 'ok' } : failure(code, `failed with exit code ${code}`);
}

export async function runGate(gate: Gate, depth: Depth, scratch: string): Promise<GateResult> {
  const startMs = performance.now();
  const outcome = await outcomeOf(gate, depth, scratch);
  const seconds = (performance.now() - startMs) / 1000;
  return { name: gate.name, passed: 0, failed: 0, skipped: 0, files: [], ...outcome, seconds };
}
