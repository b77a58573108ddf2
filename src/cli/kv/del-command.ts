/** `braid del`, for one key or for a range. */
import type { Command } from 'commander';
import { formatRange, type KeyRange } from '../../base/key-range.ts';
import type { Braid } from '../../client/kv/kv.ts';
import type { DeleteRangeProgress } from '../../client/kv/kv-types.ts';
import { addCommand, type App } from '../command.ts';
import { flag } from '../common-options.ts';
import { confirmByName } from '../confirm.ts';
import { allowEmptyFlag, type BoundFlags } from '../empty-bounds.ts';
import { EXIT_DONE, EXIT_NO, type ExitCode } from '../exit-code.ts';
import { UsageError } from '../failure.ts';
import { COMMON_MODES } from '../output/mode.ts';
import { ProgressLine } from '../output/progress.ts';
import type { Session } from '../session.ts';
import { formatKey, formatNumberOf } from '../text-form.ts';
import { EMPTY_KEY_RANGE, rangeOfFlags, storedKeyArgument } from './arguments.ts';
import { emptyKeyFlag, mutation, revisionFlag, typed } from './key-command.ts';
import { outsideTables, TableGuard } from './table-guard.ts';

interface DelFlags extends BoundFlags {
  readonly ifRevision?: bigint;
  readonly emptyKey?: true;
  readonly yes?: true;
  readonly dryRun?: true;
}

export function delCommand(program: Command, app: App): Command {
  return addCommand<DelFlags>(program, app, {
    usage: 'del [key]',
    summary: 'Delete a key or a range of keys',
    details:
      'Deleting a key that has no value succeeds. A range is deleted in key order and in steps, and the timeout applies to each step. If the command is interrupted, run it again.',
    arguments: { key: 'the key' },
    examples: [
      'braid del user:1',
      'braid del 757365723a31 --key-format hex',
      'braid del --prefix session: --dry-run',
      'braid del --start log/2024 --end log/2025 --yes',
    ],
    modes: COMMON_MODES,
    options: [
      revisionFlag(),
      emptyKeyFlag(),
      flag('--prefix <prefix>', 'delete all keys with this prefix'),
      flag('--start <key>', 'delete a range that begins with this key'),
      flag('--end <key>', 'delete a range that ends before this key'),
      allowEmptyFlag(),
      flag('--yes', 'delete a range without confirmation; required without a terminal'),
      flag('--dry-run', 'count the keys of the range, and delete nothing'),
    ],
    task: ([key]) => `delete ${key === undefined ? 'the range' : typed(key)}`,
    run: (session, [key], flags) => (key === undefined ? deleteRange(session, flags) : deleteKey(session, key, flags)),
  });
}

async function deleteKey(session: Session, text: string, flags: DelFlags): Promise<ExitCode> {
  const { ifRevision, emptyKey, prefix, start, end, dryRun } = flags;
  if ((prefix ?? start ?? end ?? dryRun) !== undefined) {
    throw new UsageError(
      '--prefix, --start, --end and --dry-run apply to a range, and not to a key',
      'give either a key or a range',
    );
  }
  const key = storedKeyArgument(session, text, emptyKey ?? false);
  const db = await outsideTables(await session.db(), key, 'delete');
  const keyText = formatKey(key, session.options.keyFormat);
  if (ifRevision !== undefined) {
    const { deleted, revision: current } = await db.delete(key, { ifRevision });
    const sentence = deleted
      ? `deleted ${keyText}`
      : `not deleted: ${keyText} has no value with revision ${ifRevision}`;
    await mutation(session, { kind: 'DeleteResult', key: keyText, deleted, revision: current?.toString() }, sentence);
    return deleted ? EXIT_DONE : EXIT_NO;
  }
  await (key.length === 0 ? db.deleteRange(EMPTY_KEY_RANGE) : db.delete(key));
  await mutation(session, { kind: 'DeleteResult', key: keyText }, `deleted ${keyText}`);
  return EXIT_DONE;
}

function rangeOf(session: Session, flags: DelFlags): KeyRange {
  const { ifRevision, emptyKey, prefix, start, end } = flags;
  if ((prefix ?? start ?? end) === undefined) {
    throw new UsageError('the key is missing', 'give a key, or a range with --prefix, --start or --end');
  }
  if ((ifRevision ?? emptyKey) !== undefined) {
    throw new UsageError('--if-revision and --empty-key apply to a key, and not to a range', 'omit that flag');
  }
  return rangeOfFlags(session, flags);
}

async function countKeys(db: Braid, range: KeyRange, line: ProgressLine): Promise<number> {
  let count = 0;
  for await (const { entries } of db.scan(range, { keysOnly: true, copy: false }).pages()) {
    count += entries.length;
    const state = { done: 0, total: 0, unit: 'keys', count, remark: '' };
    await line.update(() => state);
  }
  await line.clear();
  return count;
}

async function deleteRange(session: Session, flags: DelFlags): Promise<void> {
  const range = rangeOf(session, flags);
  const { keyFormat, timeout, quiet } = session.options;
  const db = (await session.db()).with({ timeoutMs: timeout });
  await new TableGuard(db).checkRanges([range]);
  const regions = (await db.regions(range)).length;
  const bounds = { start: formatKey(range.start, keyFormat), end: formatKey(range.end, keyFormat) };
  const document = { kind: 'DeleteRangeResult', ...bounds, dryRun: flags.dryRun === true };
  const where = `in ${formatRange(range)}`;
  if (flags.dryRun === true) {
    const keys = await countKeys(db, range, new ProgressLine(session.io.stderr, quiet));
    return mutation(session, { ...document, keys, regions }, `would delete ${formatNumberOf(keys, 'key')} ${where}`);
  }
  const plan = `This permanently deletes all keys ${where}, which spans ${formatNumberOf(regions, 'region')}.`;
  await confirmByName(session, plan, 'delete', flags.yes);
  const line = new ProgressLine(session.io.stderr, quiet);
  let progress: DeleteRangeProgress | undefined;
  let drawn: Promise<void> = Promise.resolve();
  const onProgress = (now: DeleteRangeProgress): void => {
    const state = { done: now.regionsDone, total: regions, unit: 'keys', count: now.keysDeleted ?? 0, remark: '' };
    progress = now;
    session.hasChanged = true;
    drawn = drawn.then(() => line.update(() => state));
  };
  try {
    await db.deleteRange(range, { onProgress });
  } catch (error) {
    await drawn.then(() => line.clear());
    if (progress?.doneBelow !== undefined) {
      await session.printer.note(
        `the keys before ${formatKey(progress.doneBelow, keyFormat)} are deleted; run the command again to delete the rest`,
      );
    }
    throw error;
  }
  await drawn.then(() => line.clear());
  const keys = progress?.keysDeleted;
  const sentence = `deleted ${keys === undefined ? 'all keys' : formatNumberOf(keys, 'key')} ${where}`;
  await mutation(session, { ...document, keys, regions: progress?.regionsDone }, sentence);
}
