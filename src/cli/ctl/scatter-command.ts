/** `braid ctl region scatter`: one region, or all regions of a key range. */
import type { Command } from 'commander';
import { AppError } from '../../base/app-error.ts';
import { notSpreadText, scatterRegions } from '../../client/admin/scatter.ts';
import { OperatorFailedError } from '../../client/core/errors.ts';
import { RANGE_SCATTER_LEVEL } from '../../meta/feature-level.ts';
import { type App, addCommand } from '../command.ts';
import { flag } from '../common-options.ts';
import { allowEmptyFlag, type BoundFlags } from '../empty-bounds.ts';
import { UsageError } from '../failure.ts';
import { rangeOfFlags } from '../kv/arguments.ts';
import type { Session } from '../session.ts';
import { parseId } from '../text-form.ts';
import { type OperatorFlags, operatorFlags, runOperator } from './operator-request.ts';
import { runWait } from './waiting.ts';

export function scatterCommand(region: Command, app: App): void {
  addCommand<OperatorFlags & BoundFlags>(region, app, {
    usage: 'scatter [id]',
    summary: 'Move a region to the least used stores, or spread the regions of a key range',
    details:
      'With --prefix, --start or --end, the stores get equal shares of the replicas and the leaders of that range. Pinned regions stay. The command then always waits, and fails if a region could not be spread.',
    arguments: { id: 'region id' },
    examples: ['braid ctl region scatter 2 --dry-run', 'braid ctl region scatter --prefix orders/'],
    options: [
      flag('--prefix <prefix>', 'spread the regions that hold keys with this prefix'),
      flag('--start <key>', 'spread the regions from this key on'),
      flag('--end <key>', 'spread the regions before this key'),
      allowEmptyFlag(),
      ...operatorFlags(),
    ],
    task: ([id]) => (id === undefined ? 'scatter regions' : `scatter region ${id}`),
    run: async (session, [id], options) => {
      if (((options.prefix ?? options.start ?? options.end) === undefined) === (id === undefined)) {
        throw new UsageError(
          'a scatter takes either a region id or a key range',
          'write: braid ctl region scatter ID, or braid ctl region scatter --prefix PREFIX',
        );
      }
      if (id === undefined) {
        return scatterRange(session, options);
      }
      const regionId = parseId(id, 'region');
      return runOperator(session, options, (admin, request) => admin.scatterRegion(regionId, request));
    },
  });
}

async function scatterRange(session: Session, flags: OperatorFlags & BoundFlags): Promise<void> {
  if ((flags.detach ?? flags.dryRun ?? flags.expectEpoch ?? flags.expectVersion) !== undefined) {
    throw new UsageError('--detach, --dry-run and --expect-version apply only to one region', 'omit the flag');
  }
  const within = rangeOfFlags(session, flags);
  const admin = await session.admin();
  const { processes } = await admin.status(session.limits());
  if (
    processes?.list.some(({ role, featureLevel = 0 }) => role === 'pd' && featureLevel < RANGE_SCATTER_LEVEL) !== false
  ) {
    throw new AppError('Refused', 'a member of PD runs a version that cannot scatter a range', {
      hint: 'upgrade PD first, or scatter single regions',
    });
  }
  const { regions } = await admin.regions({ ...session.limits(), ...within });
  const starts = regions.map(({ range }) => range.start);
  const report = await runWait(session, 'stopped; running moves finish, and the same command continues', (limits) =>
    scatterRegions(admin, starts, { ...limits, reason: flags.reason, within }),
  );
  const counts = { regions: regions.length, moved: report.moved, failed: report.failures.length };
  await session.printer.single({
    document: { kind: 'RangeScatter', ...counts },
    fields: Object.entries(counts).map(([name, value]) => ({ name, value })),
  });
  if (counts.failed > 0) {
    throw new OperatorFailedError(notSpreadText(report), { hint: 'remove that cause, and run the same command again' });
  }
}
