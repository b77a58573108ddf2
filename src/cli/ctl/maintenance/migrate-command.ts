/** `braid ctl maintenance migrate`: regions move to other storage, replica by replica, while clients use them. */
import type { Command } from 'commander';
import { rangesOverlap } from '../../../base/key-range.ts';
import type { AdminClient, Submission } from '../../../client/admin/admin.ts';
import type { OperatorInfo, RegionDetails } from '../../../client/admin/admin-wire.ts';
import { type App, addCommand } from '../../command.ts';
import { type ExpectEpochFlag, expectEpochFlag, flag, reasonFlag } from '../../common-options.ts';
import { WaitEndedError } from '../../ending.ts';
import { EXIT_PARTLY, EXIT_REFUSED } from '../../exit-code.ts';
import { UsageError, messageOf } from '../../failure.ts';
import type { ListShape } from '../../output/printer.ts';
import type { Session } from '../../session.ts';
import { type KeyFormat, rangeText } from '../../text-form.ts';
import { rest } from '../../watch.ts';
import { peersText, rangeObject } from '../shapes.ts';
import { exitCodeOfRows, refusalCodeOf } from './change.ts';
import { CHOICE_HELP, type ChoiceFlags, choiceFlags, choiceOnStore, chosenRegions } from './choice.ts';
import { resolveStore } from '../store-name.ts';

interface MigrateFlags extends ChoiceFlags, ExpectEpochFlag {
  readonly store?: string;
  readonly toStore?: string;
  readonly fromStore?: string;
  readonly toEngine?: string;
  readonly dryRun?: true;
}

type Goal = Parameters<AdminClient['migrateRegion']>[1];

interface Migrated {
  readonly before: RegionDetails;
  readonly after: RegionDetails;
  readonly outcome: 'changed' | 'unchanged' | 'planned' | 'refused';
  readonly detail: string;
}

/** Moves of one region; placement may move replicas, too, so there can be more than it has. */
const MOVES_MAX = 32;
/** Reasons that are gone a moment later. */
const AGAIN: ReadonlySet<string> = new Set([
  'EpochChanged',
  'NoLeader',
  'PendingPeer',
  'StoreBusy',
  'TooManyOperators',
  'StepStale',
]);
const TRIES_MAX = 50;
const AGAIN_MS = 200;

export function migrateCommand(maintenance: Command, app: App): void {
  addCommand<MigrateFlags>(maintenance, app, {
    usage: 'migrate [region]',
    summary: 'Migrate regions to other stores while they keep serving',
    details: `Moves regions to a given store, or to stores with another engine ("ctl store list -o wide" shows the engines). Replicas move one at a time, so every region stays fully replicated. A region is refused before its first move if any of its replicas cannot move, for example because a Partition names its pod. ${CHOICE_HELP}`,
    arguments: { region: 'region id' },
    examples: [
      'braid ctl maintenance migrate 7 --to-store 4',
      'braid ctl maintenance migrate --prefix orders/ --to-engine lmdb',
      'braid ctl maintenance migrate --store 1 --to-store 4',
    ],
    options: [
      ...choiceFlags(),
      flag('--store <store>', 'select the regions with a replica on this store; with --to-store, that replica moves'),
      flag('--to-store <store>', 'move one replica of each region to this store'),
      flag('--from-store <store>', 'with --to-store: the store whose replica moves; by default PD chooses'),
      flag('--to-engine <name>', 'move all replicas to stores with this engine: level or lmdb'),
      flag('--dry-run', 'show the first move without starting it'),
      reasonFlag(),
      expectEpochFlag(),
    ],
    task: () => 'migrate regions',
    run: async (session, [region], options) => {
      const goal = await goalOf(session, options);
      const choice = choiceOnStore(session, region, options);
      const storeId = options.store === undefined ? undefined : await resolveStore(session, options.store);
      const admin = await session.admin();
      const regions = await chosenRegions(session, choice, storeId);
      const { expectVersion: expectEpoch } = options;
      if (expectEpoch !== undefined && regions.length !== 1) {
        throw new UsageError(
          `an expected version applies to one region, but ${regions.length} regions are selected`,
          'select one region',
        );
      }
      const rows: Migrated[] = [];
      const how = { isAlone: regions.length === 1, dryRun: options.dryRun ?? false, expectEpoch };
      for (const before of regions) {
        rows.push(await migrate(session, admin, before, goal, how));
        for (const part of await othersIn(session, admin, before)) {
          rows.push(await migrate(session, admin, part, goal, { ...how, isAlone: false, expectEpoch: undefined }));
        }
      }
      if (options.dryRun === true) {
        await session.printer.note('dry run: nothing was changed');
      }
      await session.printer.list(migratedShape(session.options.keyFormat), rows);
      // A region whose migration was refused may have moved some of its replicas.
      const code = exitCodeOfRows(rows);
      return code === EXIT_REFUSED && session.hasChanged ? EXIT_PARTLY : code;
    },
  });
}

/** Regions that have taken keys of this one since it was listed, by a split or a merge. */
async function othersIn(session: Session, admin: AdminClient, { id, range }: RegionDetails): Promise<RegionDetails[]> {
  const { regions } = await admin.regions({ signal: session.signal, ...range });
  return regions.filter((region) => region.id !== id && rangesOverlap(region.range, range));
}

async function goalOf(session: Session, { store, toStore, fromStore, toEngine }: MigrateFlags): Promise<Goal> {
  if ((toStore === undefined) === (toEngine === undefined)) {
    throw new UsageError('exactly one destination is required', 'give either --to-store or --to-engine');
  }
  if (toEngine !== undefined) {
    if (fromStore !== undefined) {
      throw new UsageError('--to-engine moves every replica that is on another engine', 'omit --from-store');
    }
    return { toEngine };
  }
  const from = fromStore ?? store;
  return {
    toStore: await resolveStore(session, toStore as string),
    ...(from === undefined ? {} : { fromStore: await resolveStore(session, from) }),
  };
}

interface MigrateOptions {
  readonly isAlone: boolean;
  readonly dryRun: boolean;
  /** Of the region before its first move. */
  readonly expectEpoch: ExpectEpochFlag['expectVersion'];
}

/** One region's failure does not stop the others. */
async function migrate(
  session: Session,
  admin: AdminClient,
  before: RegionDetails,
  goal: Goal,
  { isAlone, dryRun, expectEpoch }: MigrateOptions,
): Promise<Migrated> {
  let moves = 0;
  const now = async (): Promise<RegionDetails> => (await admin.region(before.id, { signal: session.signal })).region;
  try {
    while (moves < MOVES_MAX) {
      const options = { dryRun, expectEpoch: moves === 0 ? expectEpoch : undefined };
      const made = await nextMove(session, admin, before.id, goal, options);
      if (made === undefined || dryRun) {
        const outcome = made !== undefined ? 'planned' : moves === 0 ? 'unchanged' : 'changed';
        return { before, after: await now(), outcome, detail: made?.brief ?? '' };
      }
      moves++;
      session.hasChanged = true;
      await session.printer.note(made.brief);
    }
    const detail = `the migration is not complete after ${moves} moves`;
    return { before, after: await now(), outcome: 'refused', detail };
  } catch (error) {
    if (session.signal.aborted) {
      throw new WaitEndedError(
        `stopped waiting; the current move of region ${before.id} continues, but no further move will start`,
      );
    }
    const code = refusalCodeOf(error);
    if ((isAlone && moves === 0) || code === undefined) {
      throw error;
    }
    if (code === 'RegionNotFound') {
      return { before, after: before, outcome: 'unchanged', detail: 'merged into a neighbor in the meantime' };
    }
    const done = moves === 0 ? '' : ` (after ${moves} ${moves === 1 ? 'replica' : 'replicas'} had moved)`;
    return { before, after: await now(), outcome: 'refused', detail: `${code}: ${messageOf(error)}${done}` };
  }
}

/** Carries out the next move, or plans it; undefined when the region is there. */
async function nextMove(
  session: Session,
  admin: AdminClient,
  region: number,
  goal: Goal,
  options: Omit<MigrateOptions, 'isAlone'>,
): Promise<OperatorInfo | undefined> {
  for (let tries = 1; ; tries++) {
    try {
      const made: Submission = await admin.migrateRegion(region, goal, { signal: session.signal, ...options });
      if (made.type === 'nothing-to-do') {
        return undefined;
      }
      const limits = session.isTimeoutGiven ? session.limits() : { signal: session.signal };
      return made.type === 'planned' ? made.operator : await admin.waitOperator(made.operator.id, limits);
    } catch (error) {
      const isPassing = AGAIN.has(refusalCodeOf(error) ?? '') && options.expectEpoch === undefined;
      if (!isPassing || tries === TRIES_MAX || session.signal.aborted) {
        throw error;
      }
      await rest(AGAIN_MS, session.signal);
    }
  }
}

const migratedShape = (format: KeyFormat): ListShape<Migrated> => ({
  kind: 'MigrationList',
  columns: [
    { head: 'region', cell: ({ before }) => before.id, align: 'right' },
    { head: 'range', cell: ({ before }) => rangeText(before.range, format) },
    { head: 'from', cell: ({ before }) => peersText(before) },
    { head: 'to', cell: ({ after }) => peersText(after) },
    { head: 'outcome', cell: ({ outcome }) => outcome },
    { head: 'detail', cell: ({ detail }) => detail },
  ],
  toObject: ({ before, after, outcome, detail }) => ({
    regionId: before.id,
    ...rangeObject(before.range, format),
    outcome,
    from: before.peers.map(({ storeId }) => storeId),
    to: after.peers.map(({ storeId }) => storeId),
    detail,
  }),
  name: ({ before }) => String(before.id),
});
