/** `braid lock` runs a program while it holds a lock. */
import type { Command } from 'commander';
import { onAbort } from '../../base/abort.ts';
import type { Lock } from '../../client/coordination/lock.ts';
import { type App, addCommand } from '../command.ts';
import { flag, span } from '../common-options.ts';
import { EXIT_NO, type ExitCode } from '../exit-code.ts';
import { UsageError } from '../failure.ts';
import type { Session } from '../session.ts';
import { keyArgument } from './arguments.ts';
import { typed } from './key-command.ts';

const TTL_MS_DEFAULT = 10_000;
/** The lock's signal aborts a fifth of the TTL before the lock can expire. The program gets half of that time to exit. */
const GRACE_SHARE = 0.1;
const FORWARDED = ['SIGINT', 'SIGTERM', 'SIGHUP', 'SIGQUIT'] as const;
/** Shells report the death by a signal as this plus the signal's number. */
const SIGNALED = 128;

/** The program gets a process group of its own, so that its children also stop when the lock is lost. */
async function runLocked(session: Session, lock: Lock, graceMs: number, words: readonly string[]): Promise<number> {
  const [program = '', ...args] = words;
  const hasGroups = process.platform !== 'win32';
  // Loading these modules would delay the start of every data command.
  const { spawn } = process.getBuiltinModule('node:child_process');
  const { signals } = process.getBuiltinModule('node:os').constants;
  const env = { ...session.io.env, BRAID_LOCK_TOKEN: String(lock.token) };
  lock.signal.throwIfAborted();
  const child = spawn(program, args, { stdio: 'inherit', env, detached: hasGroups });
  const send = (signal: NodeJS.Signals): void => {
    try {
      process.kill((hasGroups ? -1 : 1) * (child.pid as number), signal);
    } catch {
      // It has already exited.
    }
  };
  const kill = (): void => send('SIGKILL');
  let timer: NodeJS.Timeout | undefined;
  const forget = onAbort(lock.signal, () => {
    send('SIGTERM');
    timer = setTimeout(kill, graceMs);
  });
  FORWARDED.forEach((signal) => process.on(signal, send));
  // A second Ctrl-C makes this process exit immediately.
  process.once('exit', kill);
  try {
    const code = await new Promise<number>((resolve, reject) => {
      child.once('exit', (status, signal) => resolve(status ?? SIGNALED + signals[signal as NodeJS.Signals]));
      child.once('error', ({ message }) =>
        reject(
          new UsageError(`${program} cannot be started: ${message}`, 'check its path; no shell interprets the command'),
        ),
      );
    });
    if (lock.signal.aborted) {
      kill();
      lock.signal.throwIfAborted();
    }
    return code;
  } finally {
    forget();
    clearTimeout(timer);
    FORWARDED.forEach((signal) => process.off(signal, send));
    process.off('exit', kill);
  }
}

export function lockCommand(program: Command, app: App): Command {
  return addCommand<{ ttl: number; wait: boolean }>(program, app, {
    usage: 'lock <name> <command...>',
    summary: 'Run a command while holding a lock',
    details:
      'It waits for the lock, indefinitely unless --timeout is given, and exits with the exit code of the command. The variable BRAID_LOCK_TOKEN holds the fencing token. If the lock is lost, the command and its children get SIGTERM and then SIGKILL, and the exit code is 2.',
    arguments: { name: 'the key under which the lock is stored', command: 'the program and its arguments, after --' },
    examples: ['braid lock locks/migrate -- npm run migrate', 'braid lock locks/report --no-wait -- ./report.sh'],
    modes: ['table'],
    mode: 'table',
    options: [
      flag('--ttl <duration>', 'how long the lock outlives this process if it dies')
        .default(TTL_MS_DEFAULT, '10s')
        .argParser(span),
      flag('--no-wait', 'exit with code 5 if the lock has another holder'),
    ],
    task: ([name]) => `hold the lock ${typed(name)}`,
    run: async (session, [name, ...words], { ttl: ttlMs, wait }) => {
      const key = keyArgument(session, name as string);
      const db = await session.db();
      let lock = await db.tryLock(key, { ttlMs });
      if (lock === undefined) {
        await session.printer.note(`the lock ${name} has another holder${wait ? '; waiting' : ''}`);
        if (!wait) {
          return EXIT_NO;
        }
        lock = await db.lock(key, { ttlMs, ...(session.isTimeoutGiven && { timeoutMs: session.leftMs }) });
      }
      session.hasChanged = true;
      try {
        return (await runLocked(session, lock, GRACE_SHARE * ttlMs, words)) as ExitCode;
      } finally {
        await lock.release();
      }
    },
  });
}
