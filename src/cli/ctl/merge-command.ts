/** `braid ctl region merge`: two regions, or all regions of a key range. */
import type { Command } from 'commander';
import { formatBytes, formatNumberOf } from '../../base/units.ts';
import type { MergeRangeResult } from '../../client/admin/merge-range.ts';
import { type App, addCommand } from '../command.ts';
import { flag } from '../common-options.ts';
import { allowEmptyFlag, type BoundFlags } from '../empty-bounds.ts';
import { UsageError } from '../failure.ts';
import { rangeOfFlags } from '../kv/arguments.ts';
import { type Single, sectionIfAny } from '../output/printer.ts';
import type { Session } from '../session.ts';
import { formatKey, parseId } from '../text-form.ts';
import { type OperatorFlags, operatorFlags, runOperator } from './operator-request.ts';
import { progressPrinter, runWait } from './waiting.ts';

type MergeFlags = OperatorFlags & BoundFlags & { readonly keepPlain?: boolean };

const PROGRESS_MS = 1_000;
const SHOWN_BOUNDARIES_MAX = 20;

export function mergeCommand(region: Command, app: App): void {
  addCommand<MergeFlags>(region, app, {
    usage: 'merge [source] [target]',
    summary: 'Merge two adjacent regions, or all regions of a key range',
    details: `The target keeps its id and takes over the range of the source. The phases are alignment, PrepareMerge, CatchUpLogs, and
CommitMerge or RollbackMerge. The request waits up to three seconds for brief obstacles, such as the election after a split.

With --prefix, --start or --end, the range becomes the fewest regions that its size and rules allow. The command then always waits,
and you can repeat it after an interruption. --dry-run shows the bytes to copy.`,
    arguments: { source: 'id of the region that is absorbed', target: 'id of the adjacent region that absorbs it' },
    examples: [
      'braid ctl region merge 4 2',
      'braid ctl region merge --prefix logs/ --dry-run',
      'braid ctl region merge --start a --end m',
    ],
    options: [
      flag('--prefix <prefix>', 'merge the regions that hold keys with this prefix'),
      flag('--start <key>', 'merge the regions from this key on'),
      flag('--end <key>', 'merge the regions before this key'),
      flag('--keep-plain', 'in a range, do not merge plain regions with versioned ones'),
      allowEmptyFlag(),
      ...operatorFlags(),
    ],
    task: ([source, target]) => (target === undefined ? 'merge regions' : `merge region ${source} into ${target}`),
    run: async (session, [source, target], options) => {
      const hasRange = (options.prefix ?? options.start ?? options.end) !== undefined;
      if (hasRange && source === undefined) {
        return mergeRange(session, options);
      }
      if (hasRange || source === undefined || target === undefined) {
        throw new UsageError(
          'a merge takes either two region ids or a key range',
          'write: braid ctl region merge SOURCE TARGET, or braid ctl region merge --prefix PREFIX',
        );
      }
      if (options.keepPlain === true) {
        throw new UsageError('--keep-plain applies only to the merge of a range', 'omit the flag');
      }
      const merge = { source: parseId(source, 'region'), target: parseId(target, 'region') };
      return runOperator(session, options, (admin, request) => admin.mergeRegions(merge, request));
    },
  });
}

async function mergeRange(session: Session, flags: MergeFlags): Promise<void> {
  const { reason, keepPlain, dryRun = false } = flags;
  if ((flags.detach ?? flags.expectEpoch ?? flags.expectVersion) !== undefined) {
    throw new UsageError('--detach and --expect-version apply only to a merge of two regions', 'omit the flag');
  }
  const range = rangeOfFlags(session, flags);
  const admin = await session.admin();
  const print = progressPrinter(session, { redraws: true });
  let printedMs = -Infinity;
  const onProgress = async (_: unknown, message: string): Promise<void> => {
    if (session.elapsedMs - printedMs >= PROGRESS_MS) {
      printedMs = session.elapsedMs;
      await print(message);
    }
  };
  const request = (isPlan: boolean): Promise<MergeRangeResult> =>
    runWait(session, 'stopped; running merges finish, and the same command continues', (limits) =>
      admin.mergeRange(range, { ...limits, dryRun: isPlan, keepPlain, reason, onProgress }),
    );
  // The warning precedes the merges, because they stay even if the command fails or is interrupted.
  const plan = await request(true);
  if (dryRun) {
    await session.printer.note('dry run: nothing was started');
  }
  if (plan.newlyVersioned !== undefined) {
    await session.io.stderr.write(
      `warning: ${formatNumberOf(plan.newlyVersioned, 'plain region')} ${dryRun ? 'would' : 'will'} become versioned, where writes cost more and need PD; --keep-plain prevents that\n`,
    );
  }
  for (const warning of plan.warnings ?? []) {
    await session.io.stderr.write(`warning: ${warning}\n`);
  }
  const result = dryRun ? plan : await request(false);
  if (result.obstacle !== undefined) {
    await session.io.stderr.write(
      `warning: the merge cannot finish now: ${result.obstacle.message}\nnext: ${result.obstacle.hint}\n`,
    );
  }
  await session.printer.single(resultOf(session, result, dryRun));
}

function resultOf(session: Session, result: MergeRangeResult, dryRun: boolean): Single {
  const kept = result.kept.map((boundary) => ({
    ...boundary,
    key: formatKey(boundary.key, session.options.keyFormat),
  }));
  const shown = kept.slice(0, SHOWN_BOUNDARIES_MAX);
  const title = `Boundaries that stay${shown.length < kept.length ? ` (the first ${shown.length})` : ''}`;
  const boundaries = sectionIfAny<(typeof kept)[number]>(
    title,
    [
      { head: 'key', cell: ({ key }) => key },
      { head: 'code', cell: ({ code }) => code },
      { head: 'reason', cell: ({ message }) => message },
    ],
    shown,
  );
  return {
    document: { kind: 'RangeMerge', dryRun, ...result, kept },
    fields: [
      { name: 'regions before', value: result.regionsBefore },
      { name: 'regions after', value: result.regionsAfter },
      { name: 'planned to copy', value: formatBytes(result.bytesToCopy) },
    ],
    sections: [boundaries],
  };
}
