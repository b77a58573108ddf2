/** Starts the same command again as a child: to give LevelDB enough threads, and so that it is not process 1. */
import { spawn } from 'node:child_process';
import { MIB } from '../../base/units.ts';
import { THREAD_POOL_SIZE_RECOMMENDED } from '../../engine/settings.ts';
import { isEndingMessage } from '../../env/real/end-process.ts';
import { sendToChild, survivesTerminal } from './control.ts';

const POOL_VARIABLE = 'UV_THREADPOOL_SIZE';
/** As shells report a process that was killed. */
const EXIT_CODE_KILLED = 137;

/** Without these settings, glibc keeps so much free memory that a store exceeds its budget. */
const MALLOC_VARIABLES: Readonly<Record<string, string>> = {
  // Each thread would get an arena of its own, and memory that is free in one arena cannot serve another.
  MALLOC_ARENA_MAX: '2',
  // This threshold would rise to 32 MiB, and large messages would then leave holes in the heap that are never given back.
  MALLOC_MMAP_THRESHOLD_: String(2 * MIB),
  // With a fixed threshold, the heap would shrink and grow again for every large value.
  MALLOC_TRIM_THRESHOLD_: String(32 * MIB),
};

/** Variables every store process is started with. */
export const storeEnvironment = (env: Readonly<Record<string, string | undefined>>): NodeJS.ProcessEnv => ({
  ...env,
  ...Object.fromEntries(Object.entries(MALLOC_VARIABLES).map(([name, value]) => [name, env[name] ?? value])),
  [POOL_VARIABLE]: env[POOL_VARIABLE] ?? String(THREAD_POOL_SIZE_RECOMMENDED),
});

/**
 * The size of libuv's thread pool is fixed before the first line of a program runs. If nobody has set it, the same
 * command is started again as a child with the right size, and this process only passes signals on.
 * @returns the child's exit code, or undefined if this process may continue itself
 */
export function runWithThreadPool(): Promise<number | undefined> {
  return process.env[POOL_VARIABLE] === undefined ? runAsChild() : runUnlessFirstProcess();
}

/**
 * A process whose disk hangs cannot exit and has itself killed (`endProcess`). The kernel ignores that signal for process 1 of
 * a container, so process 1 only supervises a child.
 * @returns the child's exit code, or undefined if this process may continue itself
 */
export function runUnlessFirstProcess(): Promise<number | undefined> {
  return process.pid === 1 ? runAsChild() : Promise.resolve(undefined);
}

async function runAsChild(): Promise<number> {
  const child = spawn(process.execPath, [...process.execArgv, ...process.argv.slice(1)], {
    env: storeEnvironment(process.env),
    // The channel ends with this process, and the child with the channel. Its own process group keeps Ctrl-C from
    // reaching it twice.
    stdio: ['ignore', 'inherit', 'inherit', 'ipc'],
    detached: true,
  });
  // Through the channel rather than as a signal: a supervisor that tells every process of a service has told the child.
  const forward = (signal: NodeJS.Signals): void => sendToChild(child, { type: 'signal', signal });
  survivesTerminal();
  const signals = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;
  for (const signal of signals) {
    process.on(signal, forward);
  }
  let announced: number | undefined;
  child.on('message', (message) => {
    if (isEndingMessage(message)) {
      announced = message.code;
    }
  });
  const code = await new Promise<number>((resolve, reject) => {
    child.once('error', reject);
    child.once('exit', (exitCode, signal) =>
      resolve(exitCode ?? (signal === 'SIGKILL' ? (announced ?? EXIT_CODE_KILLED) : 1)),
    );
  });
  for (const signal of signals) {
    process.off(signal, forward);
  }
  return code;
}
