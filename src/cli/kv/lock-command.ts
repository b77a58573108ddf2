/** `braid lock` runs a program while it holds a lock. */
import type { Command } from 'commander';
import type { Lock } from '../../client/coordination/lock.ts';
import { keyText } from '../../client/core/call.ts';
import { briefOf, DeadlineExceededError } from '../../client/core/errors.ts';
import { type App, addCommand } from '../command.ts';
import { flag, span } from '../common-options.ts';
import { EXIT_NO, type ExitCode } from '../exit-code.ts';
import type { Session } from '../session.ts';
import { keyArgument } from './arguments.ts';
import { outsideTables } from './table-guard.ts';
import { typed } from './key-command.ts';

const TTL_MS_DEFAULT = 10_000;

/** Returns undefined if the lock has another holder and the command does not wait. */
async function acquire(session: Session, name: string, ttlMs: number, waits: boolean): Promise<Lock | undefined> {
  const key = keyArgument(session, name);
  const db = await outsideTables(await session.db(), key);
  let reason = 'the cluster has not answered';
  try {
    const lock = await db.tryLock(key, { ttlMs });
    if (lock !== undefined) {
      return lock;
    }
    reason = 'it has another holder';
    await session.printer.note(`the lock ${name} has another holder${waits ? '; waiting' : ''}`);
    return waits
      ? await db.lock(key, { ttlMs, ...(session.isTimeoutGiven && { timeoutMs: session.leftMs }) })
      : undefined;
  } catch (error) {
    if (!(error instanceof DeadlineExceededError)) {
      throw error;
    }
    // The SDK knows only what was left of the timeout.
    const { cause } = error;
    throw new DeadlineExceededError(
      `the lock ${keyText(key)} was not acquired within ${session.options.timeout} ms: ${briefOf(cause ?? reason)}`,
      { cause },
    );
  }
}

export function lockCommand(program: Command, app: App): Command {
  return addCommand<{ ttl: number; wait: boolean }>(program, app, {
    usage: 'lock <name> <command...>',
    summary: 'Run a command while holding a lock',
    details:
      'It waits for the lock, indefinitely unless --timeout is given, and exits with the exit code of the command. It keeps the lock until the children of the command have exited too. The variable BRAID_LOCK_TOKEN holds the fencing token. If the lock is lost, the command and its children get SIGTERM and then SIGKILL, and the exit code is 2.',
    arguments: { name: 'the key under which the lock is stored', command: 'the program and its arguments, after --' },
    examples: ['braid lock locks/migrate -- npm run migrate', 'braid lock locks/report --no-wait -- ./report.sh'],
    modes: ['table'],
    options: [
      flag('--ttl <duration>', 'how long the lock outlives this process if it dies')
        .default(TTL_MS_DEFAULT, '10s')
        .argParser(span),
      flag('--no-wait', 'exit with code 5 if the lock has another holder'),
    ],
    task: ([name]) => `hold the lock ${typed(name)}`,
    run: async (session, [name, ...words], { ttl: ttlMs, wait }) => {
      // Node discards the ignored SIGHUP that it inherits from nohup. What remains of nohup is that no output is a terminal.
      const forwardsHangup = session.io.stdout.isTerminal || session.io.stderr.isTerminal;
      if (!forwardsHangup) {
        process.on('SIGHUP', () => {});
      }
      // Loading this module would delay the start of every data command.
      const { runLocked } = await import('../lock/run-locked.ts');
      await using lock = await acquire(session, name as string, ttlMs, wait);
      if (lock === undefined) {
        return EXIT_NO;
      }
      session.hasChanged = true;
      return (await runLocked(session, lock, { words, ttlMs, forwardsHangup })) as ExitCode;
    },
  });
}
