/** `braid ctl txn`: locks, waits, and what holds back the garbage collection. */
import type { Command } from 'commander';
import type { AdminClient } from '../../client/admin/admin.ts';
import type { LockList, LockListOptions } from '../../client/admin/transactions.ts';
import { LOCKS_DEFAULT, LOCKS_MAX } from '../../meta/txn.ts';
import { type App, addCommand } from '../command.ts';
import { count, flag, reasonFlag, span } from '../common-options.ts';
import { confirmByName } from '../confirm.ts';
import { EXIT_DONE, EXIT_NO } from '../exit-code.ts';
import { UsageError } from '../failure.ts';
import { rangeArgument } from '../kv/arguments.ts';
import { COMMON_MODES } from '../output/mode.ts';
import type { Session } from '../session.ts';
import { formatAge, formatNumberOf, rangeText } from '../text-form.ts';
import { lockShape, SAFE_POINT_SHAPE, safePointRows, waitShape } from './txn-shapes.ts';

/** One region that does not answer must not use up the deadline of the command. */
const REGION_SHARE = 1 / 3;

const LIST = { isList: true, isWatchable: true, modes: COMMON_MODES } as const;

async function readLocks(session: Session, admin: AdminClient, options: LockListOptions): Promise<LockList> {
  const { timeoutMs, signal } = session.limits();
  const list = await admin.transactions.locks({ ...options, timeoutMs: Math.ceil(timeoutMs * REGION_SHARE), signal });
  for (const { range, reason } of list.unread) {
    await session.printer.note(
      `the locks in ${rangeText(range, session.options.keyFormat)} could not be read: ${reason}`,
    );
  }
  return list;
}

async function showSafePoints(session: Session): Promise<void> {
  const status = await (await session.admin()).transactions.status(session.limits());
  const { historyMs, versionedRegions, blockers } = status;
  await session.printer.list(SAFE_POINT_SHAPE, safePointRows(status), { historyMs, versionedRegions, blockers });
  for (const { message, hint } of blockers) {
    await session.printer.note(`${message}: ${hint}`);
  }
  if (blockers.length === 0) {
    await session.printer.note(
      versionedRegions === 0
        ? 'no region is versioned, so there is nothing to collect'
        : `nothing holds back the garbage collection: old values are kept for at most ${formatAge(historyMs)} in ${formatNumberOf(versionedRegions, 'region')}`,
    );
  }
}

export function txnCommands(ctl: Command, app: App): void {
  const txn = ctl
    .command('txn')
    .summary('Show the locks, waiters and safe points of transactions')
    .description('Show the locks of transactions, who waits for them, and what holds back the garbage collection.');
  addCommand<{ readonly olderThan?: number; readonly limit: number }>(txn, app, {
    ...LIST,
    usage: 'locks [prefix]',
    summary: 'List the locks of transactions, and explain each',
    details:
      'A transaction is identified by its start timestamp. Its state comes from its primary key, and is unknown to the role "read". The exit code is 5 if a region could not be read.',
    arguments: { prefix: 'key prefix; defaults to all keys' },
    examples: ['braid ctl txn locks', 'braid ctl txn locks account/ --older-than 10s -o json'],
    options: [
      flag('--older-than <duration>', 'only transactions that began at least this long ago').argParser(span),
      flag('--limit <count>', 'list at most this many locks').default(LOCKS_DEFAULT).argParser(count(1, LOCKS_MAX)),
    ],
    task: () => 'list the locks',
    run: async (session, [prefix], { olderThan: olderThanMs = 0, limit }) => {
      const range = rangeArgument(session, undefined, undefined, prefix);
      const { locks, hasMore, unread } = await readLocks(session, await session.admin(), { range, olderThanMs, limit });
      await session.printer.list(lockShape(session.options.keyFormat), locks, {
        hasMore,
        unreadRegions: unread.length,
      });
      if (hasMore) {
        await session.printer.note('there are more locks: raise --limit, or give a prefix');
      }
      return unread.length === 0 ? EXIT_DONE : EXIT_NO;
    },
  });
  addCommand<object>(txn, app, {
    ...LIST,
    usage: 'waiters',
    summary: 'List the pessimistic transactions that wait for a lock',
    details:
      'Waits of less than 20 ms are not listed. "braid ctl txn locks" also counts the reads and writes that wait.',
    examples: ['braid ctl txn waiters', 'braid ctl txn waiters --watch'],
    task: () => 'list the waiters',
    run: async (session) => {
      const { waits } = await (await session.admin()).transactions.status(session.limits());
      await session.printer.list(waitShape(session.options.keyFormat), waits);
    },
  });
  addCommand<object>(txn, app, {
    ...LIST,
    usage: 'safe-points',
    summary: 'List the safe points, and explain what holds them back',
    details:
      'Old values are collected up to the "gc" safe point, and the outcomes of transactions up to the "outcome" safe point. Neither passes the safe point of a service, such as an open snapshot or a backup.',
    examples: ['braid ctl txn safe-points', 'braid ctl txn safe-points -o json'],
    task: () => 'list the safe points',
    run: showSafePoints,
  });
  addCommand<{ readonly yes?: true }>(txn, app, {
    usage: 'release <service>',
    summary: 'Remove the safe point of a service that is gone',
    arguments: { service: 'its name, as "braid ctl txn safe-points" shows it' },
    examples: ['braid ctl txn release old-export', 'braid ctl txn release old-export --yes'],
    modes: COMMON_MODES,
    options: [flag('--yes', 'do not ask for confirmation'), reasonFlag()],
    task: ([service]) => `release the safe point of ${service}`,
    run: async (session, [service = ''], { yes }) => {
      const { transactions } = await session.admin();
      if (!(await transactions.status(session.limits())).services.some(({ id }) => id === service)) {
        throw new UsageError(
          `the service ${JSON.stringify(service)} has no safe point`,
          'see "braid ctl txn safe-points"',
        );
      }
      await confirmByName(session, 'If the service is still running, its reads of old values will fail.', service, yes);
      await transactions.release(service, session.limits());
      return showSafePoints(session);
    },
  });
}
