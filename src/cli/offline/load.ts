/** `braid offline load`: rows, a dump or a backup into the files of one store, as the first half of an authoritative reload. */
import type { Command } from 'commander';
import { AppError } from '../../base/app-error.ts';
import { intersectRanges, type KeyRange, rangesOverlap } from '../../base/key-range.ts';
import { formatBytes } from '../../base/units.ts';
import { maintenanceOf } from '../../meta/maintenance.ts';
import type { Engine } from '../../offline/formats.ts';
import { type App, addCommand } from '../command.ts';
import { flag } from '../common-options.ts';
import { confirmByName } from '../confirm.ts';
import { allowEmptyFlag, type BoundFlags, refuseEmptyBounds } from '../empty-bounds.ts';
import { EXIT_DONE, EXIT_PARTLY, type ExitCode } from '../exit-code.ts';
import { UsageError, refuseTogether } from '../failure.ts';
import { rangeArgument } from '../kv/arguments.ts';
import { type Single, sectionIfAny } from '../output/printer.ts';
import { type Column, rangeColumns } from '../output/table.ts';
import type { Session } from '../session.ts';
import { type KeyFormat, boundsObject, formatCount, formatNumberOf, parseId } from '../text-form.ts';
import { type OpenStore, openStoreDirectory, openStoreForWriting } from '../../offline/data-directory.ts';
import { openLoadSource } from './load-source.ts';
import { type LoadSource, LoadTarget, StoreLoad } from '../../offline/load-write.ts';
import { readStore } from '../../storage/store-content.ts';
import { liveInOrder } from '../../offline/verify-store.ts';

interface LoadFlags extends BoundFlags {
  readonly region?: number;
  readonly replace?: true;
  readonly force?: true;
  readonly dryRun?: true;
  readonly yes?: true;
}

/** Regions that a message names. */
const NAMED_MAX = 10;

export function loadCommand(offline: Command, app: App): void {
  addCommand<LoadFlags>(offline, app, {
    usage: 'load <dir> <source>',
    summary: 'Write rows, a dump or a backup into the files of a stopped or unavailable store',
    details: [
      'First make the regions unavailable with "braid ctl maintenance set unavailable", and stop the store or make it unavailable too.',
      'Loaded rows bypass transactions: open snapshots see them, and a transaction that still has a lock on a row may overwrite it.',
      'Afterwards start or resume the store and run "braid ctl maintenance reload --store ID --authoritative", which copies the rows to the other replicas.',
      'The whole source is checked before anything is written. Other rows of the store stay, unless --replace is given.',
      'Exit code 2 if the store has no replica for some of the selected rows. Run an interrupted load again.',
    ].join(' '),
    arguments: {
      dir: 'data directory of a store',
      source:
        'a backup (directory or archive), a file of rows as "offline dump" and "scan -o jsonl" print them, or - for stdin',
    },
    examples: [
      'braid offline load braid-data/store-2 rows.jsonl',
      'braid offline load braid-data/store-2 backups/monday --region 7 --replace --yes',
      'braid import users.csv --key-column id --dry-run --print | braid offline load braid-data/store-2 -',
    ],
    options: [
      flag('--region <id>', 'only rows of this region').argParser((text: string) => parseId(text, 'region')),
      flag('--prefix <key>', 'only keys with this prefix'),
      flag('--start <key>', 'first key'),
      flag('--end <key>', 'end of the range, exclusive'),
      flag(
        '--replace',
        'first delete the selected rows of the store; for a backup of some prefixes, only within these',
      ),
      flag('--force', 'also load regions that are not unavailable; clients may read the rows before the reload'),
      allowEmptyFlag(),
      flag('--dry-run', 'check the source and show what would be loaded'),
      flag('--yes', 'do not ask for confirmation of --replace'),
    ],
    task: ([dir, source]) => `load ${source === '-' ? 'stdin' : source} into ${dir}`,
    run: (session, [dir, source], flags) => load(session, dir as string, source as string, flags),
  });
}

async function load(session: Session, dir: string, name: string, flags: LoadFlags): Promise<ExitCode> {
  refuseTogether({ '--end': flags.end, '--prefix': flags.prefix });
  const wanted = rangeArgument(session, flags.start, flags.end, flags.prefix);
  const isDryRun = flags.dryRun === true;
  if (!isDryRun && flags.replace === true) {
    refuseEmptyBounds(flags);
  }
  await using store = isDryRun ? await openCopy(dir) : await openStoreForWriting(dir);
  await using source = await openLoadSource(session, name);
  const { storeId } = store.ident;
  const loading = await loadOf(session, store.engine, source, wanted, flags);
  await loading.plan();
  const touched = loading.targets.filter(({ rows, removed }) => rows + removed > 0);
  requireLoadable(touched, flags);
  const removed = sumOf(touched, 'removed');
  if (!isDryRun) {
    if (removed > 0) {
      const plan = `${formatNumberOf(removed, 'row')} of store ${storeId} will be deleted before the load.`;
      await confirmByName(session, plan, String(storeId), flags.yes);
    }
    await loading.write().catch(async (error: unknown) => {
      await session.io.stderr.write('the load is incomplete: run it again before you reload the regions\n');
      throw error;
    });
  }
  await session.printer.single(summaryOf(session, storeId, loading, touched, isDryRun));
  const { withoutReplica } = loading.skipped;
  if (withoutReplica > 0) {
    await session.io.stderr.write(
      `store ${storeId} has no replica for ${formatNumberOf(withoutReplica, 'row')}: load them into a store that has one\n`,
    );
  }
  if (isDryRun || touched.length === 0) {
    await session.printer.note(isDryRun ? 'dry run: nothing was changed' : 'no rows to load: nothing was changed');
  } else {
    const ids = touched.map(({ region }) => region.id).join(' ');
    await session.printer.note(
      `start or resume the store, then run: braid ctl maintenance reload ${ids} --store ${storeId} --authoritative`,
    );
  }
  return withoutReplica > 0 ? EXIT_PARTLY : EXIT_DONE;
}

async function openCopy(dir: string): Promise<OpenStore> {
  const { ident, copy } = await openStoreDirectory(dir);
  return {
    ident,
    get engine() {
      return copy.engine;
    },
    [Symbol.asyncDispose]: () => copy[Symbol.asyncDispose](),
  };
}

async function loadOf(
  { signal }: Session,
  engine: Engine,
  source: LoadSource,
  wanted: KeyRange,
  flags: LoadFlags,
): Promise<StoreLoad> {
  const { regions } = await readStore(engine, () => Promise.resolve(signal.throwIfAborted()));
  const live = liveInOrder(regions);
  const named = live.find(({ region }) => region.id === flags.region)?.region;
  if (flags.region !== undefined && named === undefined) {
    throw new AppError('Refused', `this store has no replica of region ${flags.region}`, {
      hint: '"braid offline inspect DIR" lists its regions',
    });
  }
  const selected = named === undefined ? wanted : intersectRanges(wanted, named.range);
  if (selected === undefined) {
    throw new UsageError(`region ${flags.region} has none of the selected keys`, 'omit --region or the range');
  }
  const replaced =
    flags.replace === true ? source.ranges.flatMap((range) => intersectRanges(range, selected) ?? []) : [];
  const targets = live
    .filter(({ region }) => rangesOverlap(region.range, selected))
    .map(({ facts, region }) => new LoadTarget(facts, region, replaced));
  return new StoreLoad(engine, source, selected, targets, signal);
}

function requireLoadable(touched: readonly LoadTarget[], { force }: LoadFlags): void {
  const unsettled = touched.find(({ facts }) => facts.state !== 'normal' || facts.bad.length > 0);
  if (unsettled !== undefined) {
    const { id, state, bad } = unsettled.facts;
    throw new AppError(
      'Refused',
      `the replica of region ${id} is ${bad.length > 0 ? 'corrupt' : `in the state "${state}"`}`,
      {
        hint: 'nothing was written; let the store run until the snapshot or merge has finished, or load another store',
      },
    );
  }
  const serving = touched.flatMap(({ region }) => (maintenanceOf(region).mode === 'unavailable' ? [] : [region.id]));
  if (serving.length > 0 && force !== true) {
    const ids = `${serving.slice(0, NAMED_MAX).join(', ')}${serving.length > NAMED_MAX ? ', …' : ''}`;
    throw new AppError(
      'Refused',
      `${serving.length === 1 ? `region ${ids} is` : `regions ${ids} are`} not unavailable on this store, so clients could read rows that only one replica has`,
      {
        hint: 'nothing was written; while the store runs, run "braid ctl maintenance set unavailable REGION", then stop it. Or select other rows with --region or --prefix, or add --force',
      },
    );
  }
}

const sumOf = (targets: readonly LoadTarget[], count: 'rows' | 'bytes' | 'written' | 'removed'): number =>
  targets.reduce((sum, target) => sum + target[count], 0);

const columns = (format: KeyFormat): readonly Column<LoadTarget>[] => [
  { head: 'region', cell: ({ region }) => region.id, align: 'right' },
  ...rangeColumns(format, ({ region }: LoadTarget) => region.range),
  { head: 'rows', cell: ({ rows }) => formatCount(rows), align: 'right' },
  { head: 'size', cell: ({ bytes }) => formatBytes(bytes), align: 'right' },
  { head: 'deleted first', cell: ({ removed }) => formatCount(removed), align: 'right' },
];

function summaryOf(
  session: Session,
  storeId: number,
  { skipped }: StoreLoad,
  touched: readonly LoadTarget[],
  isDryRun: boolean,
): Single {
  const format = session.options.keyFormat;
  const countsOf = (targets: readonly LoadTarget[]) => ({
    rows: sumOf(targets, 'rows'),
    sizeBytes: sumOf(targets, 'bytes'),
    deleted: sumOf(targets, 'removed'),
    written: sumOf(targets, 'written'),
  });
  const { rows, sizeBytes, deleted, written } = countsOf(touched);
  return {
    document: {
      kind: 'OfflineLoad',
      dryRun: isDryRun,
      storeId,
      ...countsOf(touched),
      ...skipped,
      regions: touched.map((one) => ({
        id: one.region.id,
        ...boundsObject(one.region.range, format),
        ...countsOf([one]),
      })),
    },
    name: touched.map(({ region }) => String(region.id)).join('\n'),
    fields: [
      { name: 'store', value: storeId },
      { name: 'rows', value: `${formatCount(rows)}, ${formatBytes(sizeBytes)}` },
      { name: 'deleted first', value: formatCount(deleted) },
      ...(isDryRun ? [] : [{ name: 'written', value: formatCount(written) }]),
      { name: 'expired', value: formatCount(skipped.expired) },
      { name: 'not selected', value: formatCount(skipped.unselected) },
      { name: 'without a replica', value: formatCount(skipped.withoutReplica) },
    ],
    sections: [sectionIfAny('Regions', columns(format), touched)],
  };
}
