/**
 * Carries out a plan and judges what came of it. Read this file first.
 *
 * ```text
 * supervisor ── plan.json ──► conductor ──► placement members, stores, consumers     one process group
 *     ▲                       clients, proxies, nemesis
 *     └── history.jsonl, nemesis.jsonl, notes.jsonl ──► judge ──► summary.json, report.html
 * ```
 *
 * Each of the two cleans up when the other one dies, and a shell when both do, so even SIGKILL leaves no process and no database behind.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, realpathSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { onAbort } from '../../src/base/abort.ts';
import { ROOT } from '../cluster/programs.ts';
import { ISOLATED } from '../network/namespaces.ts';
import { reportPage } from '../report/page.ts';
import { judge } from './judge.ts';
import type { Plan } from './plan.ts';
import { dataOf, readRecord } from './record.ts';
import { settle } from './settle.ts';
import { type RunSummary, summaryOf } from './summary.ts';
import { blamesProduct } from './verdict.ts';

const CONDUCTOR: string = fileURLToPath(new URL('./conductor.ts', import.meta.url));

export interface Surroundings {
  /** The run makes its directory in this one. */
  readonly parent: string;
  /** Ends the run at once; what has happened until then is judged. */
  readonly signal: AbortSignal;
  readonly say: (line: string) => void;
}

export interface FinishedRun extends RunSummary {
  readonly directory: string;
}

/** Judges the files of a run, and writes its summary and its report anew. */
export function recheck(directory: string): FinishedRun {
  const record = readRecord(directory);
  const judgement = judge(record);
  const summary = summaryOf(record, judgement);
  if (record.plan !== undefined) {
    writeFileSync(join(directory, 'summary.json'), `${JSON.stringify(summary, undefined, 2)}\n`);
    writeFileSync(join(directory, 'report.html'), reportPage(record, judgement, summary));
  }
  return { ...summary, directory };
}

/** Runs a command of this repository as a process group, of which nothing outlives its first process or the signal. */
export async function runGroup(
  command: readonly string[],
  { signal, say }: Surroundings,
  output: number | 'inherit' = 'inherit',
  scratch: string = '',
): Promise<number | null> {
  signal.throwIfAborted();
  const child = spawn(command[0] as string, command.slice(1), {
    cwd: ROOT,
    detached: true,
    stdio: ['ignore', output, output, 'ipc'],
  });
  await once(child, 'spawn');
  const killGroup = (): void => {
    try {
      process.kill(-(child.pid as number), 'SIGKILL');
    } catch {
      // Nobody is left.
    }
  };
  child.on('message', (line) => typeof line === 'string' && say(line));
  const forget = onAbort(signal, killGroup);
  const dismiss = cleanAfterDeath(child.pid as number, scratch);
  await once(child, 'exit');
  forget();
  killGroup();
  dismiss();
  return child.exitCode;
}

/** Should this process die before it has called the result, a shell ends the group and removes the directory. */
function cleanAfterDeath(group: number, directory: string): () => void {
  const shell = spawn(
    '/bin/sh',
    ['-c', 'read -r _ || { kill -9 "-$0"; sleep 1; rm -rf -- "$1"; }', String(group), directory],
    {
      detached: true,
      stdio: ['pipe', 'ignore', 'ignore'],
    },
  ).on('error', () => undefined);
  return () => void shell.kill('SIGKILL');
}

/** @throws RunFailure if the plan cannot be carried out here; nothing was started then */
export async function supervise(
  wish: Plan,
  surroundings: Surroundings,
  name: string = `seed-${wish.seed}`,
): Promise<FinishedRun> {
  const plan = settle(wish);
  surroundings.signal.throwIfAborted();
  mkdirSync(surroundings.parent, { recursive: true });
  const directory = mkdtempSync(join(realpathSync(surroundings.parent), `${name}-`));
  writeFileSync(join(directory, 'plan.json'), `${JSON.stringify(plan, undefined, 2)}\n`);
  surroundings.say(`the record of this run is kept in ${directory}`);
  const prefix = plan.network === 'namespaces' ? ISOLATED : [];
  await runGroup([...prefix, process.execPath, CONDUCTOR, directory], surroundings, 'inherit', dataOf(directory));
  const run = recheck(directory);
  if (!blamesProduct(run.verdict) || plan.defect !== undefined) {
    rmSync(dataOf(directory), { recursive: true, force: true, maxRetries: 5 });
  }
  return run;
}
