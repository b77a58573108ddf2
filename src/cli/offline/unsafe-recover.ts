/** `braid offline unsafe-recover`: regions whose majority is lost for good go on with what one surviving replica has. */
import { type Command, InvalidArgumentError } from 'commander';
import { AppError } from '../../base/app-error.ts';
import { logIndex } from '../../base/ids.ts';
import { formatEpoch } from '../../meta/region.ts';
import { commandOf } from '../../offline/entry-command.ts';
import type { AdminType, Engine } from '../../offline/formats.ts';
import { type App, addCommand } from '../command.ts';
import { count, flag } from '../common-options.ts';
import { confirmByName } from '../confirm.ts';
import { EXIT_DONE, EXIT_PARTLY, EXIT_REFUSED, type ExitCode } from '../exit-code.ts';
import { UsageError } from '../failure.ts';
import { type Single, sectionIfAny } from '../output/printer.ts';
import { type Column, formatTable, rangeColumns } from '../output/table.ts';
import type { Session } from '../session.ts';
import { type KeyFormat, boundsObject, formatNumberOf } from '../text-form.ts';
import { OfflineDirectoryError, openStoreDirectory, openStoreForWriting } from '../../offline/data-directory.ts';
import {
  lostVoters,
  planRecovery,
  RANGE_CHANGES,
  type RecoverPlan,
  type RegionPlan,
  type Survivor,
} from '../../offline/recover-plan.ts';
import { BACKUP_FILE, carryOut, recoveredBefore } from '../../offline/recover-write.ts';
import { regionObject } from './region-shapes.ts';
import type { PendingTakeover } from '../../offline/takeover.ts';
import { INDEX_MAX, isLive, lastPosition, readEntries, readStore } from '../../storage/store-content.ts';

/** The largest `--epoch-ahead`; far more changes than any survivor can have missed. */
const EPOCH_AHEAD_MAX = 1_000_000;

interface RecoverFlags {
  readonly lostStores: ReadonlySet<number>;
  readonly epochAhead: number;
  readonly iUnderstandDataLoss?: true;
  readonly dryRun?: true;
  readonly yes?: true;
  readonly reason?: string;
}

function storeIds(text: string): ReadonlySet<number> {
  const ids = text.split(',').map((word) => (/^\s*\d{1,15}\s*$/.test(word) ? Number(word) : 0));
  if (ids.some((id) => id < 1)) {
    throw new InvalidArgumentError('Write store ids separated by commas, for example 2,3.');
  }
  return new Set(ids);
}

export function unsafeRecoverCommand(offline: Command, app: App): void {
  addCommand<RecoverFlags>(offline, app, {
    usage: 'unsafe-recover <dir...>',
    summary: 'Recover regions that have permanently lost a majority of their replicas',
    details:
      'Pass the directories of all surviving stores that have replicas of such regions. In each region, the most up-to-date replica becomes the only voter. Data that only the lost stores had is lost. Make sure that the lost stores can never start again. Then start the surviving stores, and PD adds replicas.',
    arguments: { dir: 'data directories of stopped stores' },
    examples: [
      'braid offline unsafe-recover braid-data/store-1 --lost-stores 2,3 --dry-run',
      'braid offline unsafe-recover braid-data/store-1 --lost-stores 2,3 --i-understand-data-loss',
      'braid offline unsafe-recover s1 s4 --lost-stores 2,3,5 --i-understand-data-loss --yes -o json',
    ],
    options: [
      flag('--lost-stores <ids>', 'ids of the permanently lost stores, separated by commas')
        .argParser(storeIds)
        .makeOptionMandatory(),
      flag(
        '--epoch-ahead <count>',
        'raise epochs by this additional amount, also for regions recovered earlier; use it when PD knows later epochs',
      )
        .default(0)
        .argParser(count(0, EPOCH_AHEAD_MAX)),
      flag('--i-understand-data-loss', 'confirm that data held only by the lost stores is lost'),
      flag('--dry-run', 'show the plan without changing anything'),
      flag('--yes', 'do not ask for confirmation'),
      flag('--reason <text>', `reason for the recovery; recorded in ${BACKUP_FILE} in the directory`),
    ],
    task: (dirs) => `recover ${dirs.join(', ')}`,
    run: (session, dirs, flags) => recover(session, dirs, flags),
  });
}

async function recover(session: Session, dirs: readonly string[], flags: RecoverFlags): Promise<ExitCode> {
  const plan = await planFrozen(dirs, flags);
  if (flags.dryRun === true) {
    await session.printer.note('dry run: nothing was changed');
    await session.printer.single(planSingle(session, plan, flags, true));
    return EXIT_DONE;
  }
  if (plan.regions.length === 0) {
    await session.printer.note('no region of these stores has lost its majority: nothing was changed');
    await session.printer.single(planSingle(session, plan, flags, false));
    return EXIT_DONE;
  }
  if (flags.iUnderstandDataLoss !== true) {
    throw new UsageError(
      `${regionsText(plan.regions.length)} would lose the data that only the lost stores had`,
      'review the plan with --dry-run; add --i-understand-data-loss if there is no other way',
    );
  }
  const name = storesOf(plan)
    .map((id) => `store-${id}`)
    .join(',');
  if (flags.yes !== true) {
    await session.printer.note(formatTable(columns(session.options.keyFormat), plan.regions, true).trimEnd());
  }
  await confirmByName(session, lossText(flags), name, flags.yes);
  const done = await recoverOpen(dirs, flags, plan);
  await session.printer.single(planSingle(session, done, flags, false));
  const [recovered, waiting] = [countOf(done, 'recover'), countOf(done, 'start-first')];
  if (recovered > 0) {
    await session.printer.note(
      `${regionsText(recovered)} recovered; ${BACKUP_FILE} in the directory has the original records. Before you start the surviving stores, report each lost store to PD: braid ctl store drain ID --destroyed`,
    );
  }
  if (waiting > 0) {
    await session.printer.note(
      `${regionsText(waiting)} cannot be recovered yet: start the store, give it a few seconds to apply its log, stop it and run this command again`,
    );
  }
  if (recovered === done.regions.length) {
    return EXIT_DONE;
  }
  return recovered + waiting === 0 ? EXIT_REFUSED : EXIT_PARTLY;
}

/** Reads what the plan needs from one open store. */
async function readSurvivor(directory: string, ident: Survivor['ident'], engine: Engine): Promise<Survivor> {
  const { regions } = await readStore(engine, () => Promise.resolve());
  const tails = new Map<number, ReadonlySet<AdminType>>();
  const takeovers = new Map<number, readonly PendingTakeover[]>();
  for (const facts of regions.filter(isLive)) {
    const applied = facts.apply?.appliedIndex ?? 0;
    // A replica with records that mean nothing is refused anyway.
    if (lastPosition(facts).index > applied && facts.bad.length === 0) {
      const types = new Set<AdminType>();
      const merges: PendingTakeover[] = [];
      let before = { index: applied, term: facts.apply?.appliedTerm ?? 0 };
      for await (const entries of readEntries(engine, facts.id, logIndex(applied + 1), INDEX_MAX)) {
        for (const entry of entries) {
          const command = commandOf(entry);
          if (command?.type === 'admin') {
            const { command: admin } = command;
            if (admin.type === 'commit-merge') {
              const isFirstChange = ![...types].some((type) => RANGE_CHANGES.has(type));
              merges.push({ sourceId: admin.source.id, commit: admin.commit, before, isFirstChange });
            }
            types.add(admin.type);
          }
          before = { index: entry.index, term: entry.term };
        }
      }
      tails.set(facts.id, types);
      takeovers.set(facts.id, merges);
    }
  }
  return { directory, ident, regions, tails, takeovers, recovered: await recoveredBefore(directory) };
}

function requireTogether(survivors: readonly Survivor[], { lostStores }: RecoverFlags): void {
  const seen = new Map<number, string>();
  for (const { directory, ident } of survivors) {
    const { storeId, clusterId } = ident;
    const [first] = survivors as [Survivor];
    if (clusterId !== first.ident.clusterId) {
      throw new OfflineDirectoryError(
        `${directory} belongs to cluster ${clusterId}, but ${first.directory} belongs to cluster ${first.ident.clusterId}`,
        'recover one cluster at a time',
      );
    }
    if (lostStores.has(storeId)) {
      throw new UsageError(
        `${directory} is the directory of store ${storeId}, which --lost-stores names`,
        'a store whose directory still exists is not lost',
      );
    }
    const other = seen.get(storeId);
    if (other !== undefined) {
      throw new UsageError(
        `${other} and ${directory} both belong to store ${storeId}`,
        'pass only the newer one; never start a store from an older copy',
      );
    }
    seen.set(storeId, directory);
  }
}

/** The plan, from copies: nothing is written before somebody agreed. */
async function planFrozen(dirs: readonly string[], flags: RecoverFlags): Promise<RecoverPlan> {
  const survivors: Survivor[] = [];
  for (const directory of dirs) {
    const { ident, copy } = await openStoreDirectory(directory);
    await using held = copy;
    survivors.push(await readSurvivor(directory, ident, held.engine));
  }
  requireTogether(survivors, flags);
  return planRecovery(survivors, flags);
}

/** Opens all stores for writing, plans again, and carries the plan out if it is the one that was shown. */
async function recoverOpen(dirs: readonly string[], flags: RecoverFlags, shown: RecoverPlan): Promise<RecoverPlan> {
  const engines = new Map<string, Engine>();
  await using opened = new AsyncDisposableStack();
  const survivors: Survivor[] = [];
  for (const directory of dirs) {
    const { ident, engine } = await openStoreForWriting(directory);
    opened.defer(() => engine.close());
    engines.set(directory, engine);
    survivors.push(await readSurvivor(directory, ident, engine));
  }
  const plan = planRecovery(survivors, flags);
  if (outline(plan) !== outline(shown)) {
    throw new AppError('Refused', 'the directories have changed since the plan was made', {
      hint: 'make sure that no store runs on them, and run the command again',
    });
  }
  const at = new Date();
  for (const region of plan.regions) {
    await carryOut(engines.get(region.chosen.directory) as Engine, region, { at, reason: flags.reason });
  }
  return plan;
}

/** Everything a plan decides, as one text. */
const outline = ({ regions }: RecoverPlan): string =>
  JSON.stringify(
    regions.map(({ region, chosen, facts, action }) => [region.id, chosen.directory, lastPosition(facts), action]),
    (_, value: unknown) =>
      value instanceof Uint8Array
        ? Buffer.from(value).toString('hex')
        : typeof value === 'bigint'
          ? String(value)
          : value,
  );

const countOf = ({ regions }: RecoverPlan, type: RegionPlan['action']['type']): number =>
  regions.filter(({ action }) => action.type === type).length;

/** Stores whose directories are written. */
const storesOf = ({ regions }: RecoverPlan): readonly number[] =>
  [...new Set(regions.map(({ chosen }) => chosen.ident.storeId))].toSorted((a, b) => a - b);

const whatText = ({ action }: RegionPlan): string => {
  switch (action.type) {
    case 'recover':
      return `becomes the only voter at epoch ${formatEpoch(action.after.epoch)}`;
    case 'start-first':
      return `start the store once: ${action.reason}`;
    case 'refused':
      return `${action.code}: ${action.reason}; ${action.remedy}`;
  }
};

const columns = (format: KeyFormat): readonly Column<RegionPlan>[] => [
  { head: 'region', cell: ({ region }) => region.id, align: 'right' },
  ...rangeColumns(format, ({ region }: RegionPlan) => region.range),
  { head: 'lost voters', cell: lostVoters },
  { head: 'store', cell: ({ chosen }) => chosen.ident.storeId, align: 'right' },
  { head: 'last term', cell: ({ facts }) => lastPosition(facts).term, align: 'right' },
  { head: 'last', cell: ({ facts }) => lastPosition(facts).index, align: 'right' },
  { head: 'unapplied', cell: ({ unappliedEntries }) => unappliedEntries, align: 'right' },
  {
    head: 'others',
    cell: ({ others }) =>
      others.map(({ storeId, lastTerm, lastIndex }) => `${storeId} at ${lastTerm}:${lastIndex}`).join(', '),
    isWide: true,
  },
  { head: 'what', cell: whatText },
];

const lossText = ({ lostStores }: RecoverFlags): string =>
  `Stores ${[...lostStores].join(', ')} can never rejoin. Data that only they had is lost, so acknowledged writes may disappear, and transactions may remain partly applied.`;

const regionsText = (n: number): string => formatNumberOf(n, 'region');

function planObject(plan: RegionPlan, format: KeyFormat): Readonly<Record<string, unknown>> {
  const { region, chosen, facts, peer, action, unappliedEntries, lostPeers, others } = plan;
  const last = lastPosition(facts);
  return {
    id: region.id,
    ...boundsObject(region.range, format),
    epoch: region.epoch,
    state: facts.state,
    lostPeers,
    survivor: { storeId: chosen.ident.storeId, peerId: peer?.id ?? null, directory: chosen.directory },
    lastTerm: last.term,
    lastIndex: last.index,
    unappliedEntries,
    others,
    action: action.type,
    ...(action.type === 'recover' ? { after: regionObject(action.after, format) } : {}),
    ...(action.type === 'start-first' ? { reason: action.reason, commitsLog: action.commitsLog } : {}),
    ...(action.type === 'refused' ? { code: action.code, reason: action.reason, remedy: action.remedy } : {}),
  };
}

function planSingle(
  session: Session,
  plan: RecoverPlan,
  { lostStores, epochAhead }: RecoverFlags,
  isDryRun: boolean,
): Single {
  const format = session.options.keyFormat;
  const counts = {
    recovered: countOf(plan, 'recover'),
    startFirst: countOf(plan, 'start-first'),
    refused: countOf(plan, 'refused'),
  };
  return {
    document: {
      kind: 'UnsafeRecovery',
      dryRun: isDryRun,
      lostStores: [...lostStores],
      epochAhead,
      ...counts,
      untouched: plan.healthy,
      regions: plan.regions.map((region) => planObject(region, format)),
    },
    name: plan.regions.map(({ region }) => String(region.id)).join('\n'),
    fields: [
      { name: 'lost stores', value: [...lostStores].join(', ') },
      { name: isDryRun ? 'would be recovered' : 'recovered', value: counts.recovered },
      { name: 'start first', value: counts.startFirst },
      { name: 'refused', value: counts.refused },
      { name: 'with their majority', value: plan.healthy },
    ],
    sections: [sectionIfAny('Regions', columns(format), plan.regions)],
  };
}
