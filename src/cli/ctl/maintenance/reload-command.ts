/** `braid ctl maintenance reload`: compares the replicas of regions after the files of a store were changed. */
import type { Command } from 'commander';
import { AppError } from '../../../base/app-error.ts';
import { FLOOR_LEVEL } from '../../../meta/feature-level.ts';
import type { KeyRange } from '../../../base/key-range.ts';
import { formatNumberOf } from '../../../base/units.ts';
import type { AdminClient } from '../../../client/admin/admin.ts';
import type { RegionDetails } from '../../../client/admin/admin-wire.ts';
import type { ReloadInfo, ReloadResult } from '../../../client/admin/maintenance.ts';
import { type ReloadStatus, reloadText } from '../../../client/admin/wait.ts';
import { agreedSummaryIn } from '../../../meta/data-summary.ts';
import { type App, addCommand } from '../../command.ts';
import { type ExpectVersionFlag, expectedVersion, expectVersionFlag, flag, reasonFlag } from '../../common-options.ts';
import { confirmByName } from '../../confirm.ts';
import { EXIT_DONE, EXIT_PARTLY, EXIT_REFUSED, type ExitCode } from '../../exit-code.ts';
import { UsageError } from '../../failure.ts';
import type { ListShape } from '../../output/printer.ts';
import type { Session } from '../../session.ts';
import { type KeyFormat, rangeText } from '../../text-form.ts';
import { rangeObject } from '../shapes.ts';
import { CHOICE_HELP, type ChoiceFlags, choiceFlags, choiceOf, choiceOnStore, chosenRegions } from './choice.ts';
import { modeOf } from './state-text.ts';
import { resolveStore } from '../store-name.ts';
import { progressPrinter, runWait } from '../waiting.ts';

/** After these failures the region stays unavailable, so the command has changed it. */
const LEFT_UNAVAILABLE: ReadonlySet<string | undefined> = new Set(['ReplicaDamaged', 'MaintenanceLocked']);

interface ReloadFlags extends ChoiceFlags, ExpectVersionFlag {
  readonly store?: string;
  readonly authoritative?: true;
  readonly keepPaused?: true;
  readonly detach?: true;
  readonly dryRun?: true;
  readonly cancel?: true;
  readonly yes?: true;
}

export function reloadCommand(maintenance: Command, app: App): void {
  addCommand<ReloadFlags>(maintenance, app, {
    usage: 'reload [regions...]',
    summary: 'Compare the replicas of regions after the files of a store were changed, then resume them',
    details: `Regions are reloaded one at a time. Each is unavailable until a majority of its replicas agree, and a replica that differs is replaced. A draining region continues to drain. Only one reload runs at a time, and it continues if this command exits. ${CHOICE_HELP}`,
    arguments: { regions: 'region ids' },
    examples: [
      'braid ctl maintenance reload --store 2 --reason "disk repaired"',
      'braid ctl maintenance reload 7 9 --keep-paused',
      'braid ctl maintenance reload 7 --store 2 --authoritative',
    ],
    options: [
      ...choiceFlags(),
      flag('--store <store>', 'select the regions with a replica on this store, or restrict the selection to them'),
      flag('--authoritative', 'treat the data on --store as correct, and replace replicas that differ from it'),
      flag('--yes', 'do not ask for confirmation of --authoritative'),
      flag('--keep-paused', 'pause regions again afterwards if they were paused before'),
      flag('--detach', 'return immediately; check the progress with "maintenance status"'),
      flag('--dry-run', 'list the selected regions without reloading them'),
      flag('--cancel', 'cancel the running reload after its current region'),
      reasonFlag(),
      expectVersionFlag('the maintenance state of the region (see the VERSION column of its status)'),
    ],
    task: () => 'reload regions',
    run: (session, ids, flags) => (flags.cancel === true ? cancel(session, ids, flags) : reload(session, ids, flags)),
  });
}

async function reload(session: Session, ids: readonly string[], flags: ReloadFlags): Promise<ExitCode> {
  const { authoritative = false, keepPaused = false } = flags;
  const storeId = flags.store === undefined ? undefined : await resolveStore(session, flags.store);
  if (authoritative && storeId === undefined) {
    throw new UsageError('--authoritative requires the store whose data is correct', 'give --store');
  }
  const choices = (ids.length === 0 ? [undefined] : [...new Set(ids)]).map((id) => choiceOnStore(session, id, flags));
  const admin = await session.admin();
  const level = storeId === undefined ? undefined : (await admin.status(session.limits())).processes?.featureLevel;
  if (level !== undefined && level < FLOOR_LEVEL) {
    throw new AppError('Refused', 'some stores run a version that does not report whether a store was compared', {
      hint: 'finish the upgrade, and then reload',
    });
  }
  const ranges: KeyRange[] = [];
  let regions: readonly RegionDetails[] = [];
  for (const choice of choices) {
    const found = await chosenRegions(session, choice, storeId);
    regions = regions.concat(found);
    ranges.push('range' in choice ? choice.range : spanOf(found));
  }
  const { printer } = session;
  const list = (rows: readonly ReloadResult[], outcome: string): Promise<void> =>
    printer.list(reloadShape(outcome, session.options.keyFormat), rows);
  if (flags.dryRun === true) {
    await printer.note('dry run: nothing was changed');
    await list(regions.map(awaited), 'planned');
    return EXIT_DONE;
  }
  if (authoritative) {
    const plan = `The data of ${formatNumberOf(regions.length, 'region')} on other stores will be lost where it differs from store ${storeId}. Transactions that involve this data may remain partly applied.`;
    await confirmByName(session, plan, String(storeId), flags.yes);
  }
  const begun = await admin.maintenance.reload(ranges, {
    ...session.limits(),
    ...expectedVersion(flags),
    storeId,
    authoritative,
    keepPaused,
  });
  const serving = regions.filter((region) => ['available', 'draining'].includes(modeOf(region))).length;
  if (serving > 0) {
    await printer.note(
      `${serving} of ${regions.length} regions are not paused: their requests will wait, and running scans will be interrupted`,
    );
  }
  if (flags.detach === true) {
    await list(regions.map(awaited), 'started');
    return EXIT_DONE;
  }
  session.hasChanged = true;
  const { reload: last, results: rows } = await follow(session, admin, begun);
  await list(rows, 'reloaded');
  if (rows.some(({ code }) => code === 'ReplicaDamaged')) {
    await printer.note(
      'choose the store with the correct data: braid ctl maintenance reload REGION --store ID --authoritative',
    );
  }
  if (last.state === 'canceled' || rows.length < last.done) {
    await printer.note(`${reloadText(last)}, ${last.state}; for details, see: braid ctl maintenance log`);
  }
  const isWhole = last.failed === 0 && last.state === 'ended' && rows.every(({ code }) => code === undefined);
  const isUntouched =
    last.failed === last.done &&
    !rows.some(
      ({ code, from }) => code === 'StoreNotCompared' || (LEFT_UNAVAILABLE.has(code) && from !== 'unavailable'),
    );
  return isWhole ? EXIT_DONE : isUntouched ? EXIT_REFUSED : EXIT_PARTLY;
}

/** Waits for the reload, and prints a line whenever more regions are done. */
async function follow(session: Session, admin: AdminClient, started: ReloadInfo): Promise<ReloadStatus> {
  const print = progressPrinter(session);
  const onProgress = async (status: ReloadStatus): Promise<void> => {
    if (status.reload.done > 0) {
      await print(reloadText(status.reload));
    }
  };
  const interrupted = 'stopped waiting; the reload continues, check it with: braid ctl maintenance status';
  const ended = await runWait(session, interrupted, (limits) =>
    admin.wait.reloadEnded(started, { ...limits, onProgress }),
  );
  await onProgress(ended);
  return ended;
}

async function cancel(session: Session, ids: readonly string[], flags: ReloadFlags): Promise<void> {
  if (choiceOf(session, ids[0], flags) !== undefined || flags.store !== undefined || flags.dryRun === true) {
    throw new UsageError('--cancel applies to the whole running reload', 'omit the regions, --store and --dry-run');
  }
  const found = await (await session.admin()).maintenance.cancelReload(session.limits());
  const canceled = found?.state === 'canceled' ? found : undefined;
  await session.printer.note(
    canceled === undefined ? 'nothing to do: no reload is running' : `${reloadText(canceled)}, canceled`,
  );
  await session.printer.list(reloadShape('reloaded', session.options.keyFormat), canceled?.results ?? []);
}

/** @param regions at least one, in the order of their keys */
const spanOf = (regions: readonly RegionDetails[]): KeyRange => ({
  start: (regions[0] as RegionDetails).range.start,
  end: (regions.at(-1) as RegionDetails).range.end,
});

const awaited = (region: RegionDetails): ReloadResult => ({
  regionId: region.id,
  range: region.range,
  from: modeOf(region),
  code: undefined,
  message: '',
});

function reloadShape(success: string, format: KeyFormat): ListShape<ReloadResult> {
  const outcomeOf = ({ code }: ReloadResult): string => (code === undefined ? success : 'refused');
  const detailOf = ({ code, message }: ReloadResult): string =>
    code === undefined ? message.replace(/^reloaded(; )?/, '') : `${code}: ${message}`;
  return {
    kind: 'ReloadList',
    columns: [
      { head: 'region', cell: ({ regionId }) => regionId, align: 'right' },
      { head: 'range', cell: ({ range }) => rangeText(range, format) },
      { head: 'from', cell: ({ from }) => from },
      { head: 'outcome', cell: outcomeOf },
      { head: 'detail', cell: detailOf },
    ],
    toObject: (row) => ({
      regionId: row.regionId,
      ...rangeObject(row.range, format),
      from: row.from,
      outcome: outcomeOf(row),
      code: row.code ?? null,
      detail: detailOf(row),
      ...(agreedSummaryIn(row.message) ?? { keys: null, sizeBytes: null, checksum: null }),
    }),
    name: ({ regionId }) => String(regionId),
  };
}
