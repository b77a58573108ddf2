/** `braid ctl maintenance …`: the commands that change the maintenance state of regions and stores. */
import type { Command, Option } from 'commander';
import { rangeContains } from '../../../base/key-range.ts';
import type { RegionDetails } from '../../../client/admin/admin-wire.ts';
import { AFTER_DRAIN } from '../../../client/core/defaults.ts';
import type { AfterDrain } from '../../../client/admin/maintenance.ts';
import { type App, addCommand } from '../../command.ts';
import { expectVersionFlag, flag, reasonFlag } from '../../common-options.ts';
import type { ExitCode } from '../../exit-code.ts';
import { UsageError, refuseTogether } from '../../failure.ts';
import type { Session } from '../../session.ts';
import { runWait } from '../waiting.ts';
import { changeRegions, changeShape, exitCodeOfRows, isAboutLock, type WantedState } from './change.ts';
import { resumeAfterFlag } from '../pause-commands.ts';
import { CHOICE_HELP, type ChoiceFlags, choiceFlags, choiceOf, requiredChoice } from './choice.ts';
import { watchDrain } from './drain-progress.ts';
import { logCommand } from './log-command.ts';
import { migrateCommand } from './migrate-command.ts';
import { reloadCommand } from './reload-command.ts';
import { modeOf } from './state-text.ts';
import { statusCommand } from './status-command.ts';
import { changeStore, STORE_HELP, type StoreFlags, storeFlag } from './store-change.ts';

interface ChangeFlags extends ChoiceFlags, StoreFlags {
  readonly allReplicas?: true;
  readonly then?: AfterDrain | 'none';
}

const STATES = ['available', 'draining', 'paused', 'unavailable'] as const;

/** What each state means for clients, in the help of every command that leads there. */
const MEANING: Readonly<Record<(typeof STATES)[number], string>> = {
  available: 'Available: the region serves all requests.',
  draining: 'Draining: puts are refused, even for existing keys; reads and deletes continue.',
  paused: 'Paused: requests wait until the region is resumed or they time out.',
  unavailable:
    'Unavailable: like paused, and braid does not read the data either, so there are no splits, merges or new replicas.',
};

const LEFT_ALONE = 'This is independent of "ctl region pause", which stops scheduling but does not affect clients.';

const subjectOf = ({ store }: StoreFlags): string => (store === undefined ? 'regions' : `store ${store}`);

const changeFlags = (isTimed: boolean): Option[] => [
  ...choiceFlags(),
  storeFlag(),
  ...(isTimed ? [resumeAfterFlag()] : []),
  flag(
    '--wait',
    'wait until the state is in effect (default); when draining, wait until no key is left and show progress',
  ),
  flag(
    '--force',
    'override region locks, which releases them; for a store, proceed even if regions lose their majority',
  ),
  flag('--yes', 'do not ask for confirmation before draining a store'),
  ...commonFlags(),
];

const thenFlag = (): Option =>
  flag('--then <action>', 'what to do with each draining region when it is empty').choices([...AFTER_DRAIN, 'none']);

const commonFlags = (): Option[] => [
  flag('--all-replicas', 'also wait until every running replica has applied the change; the default for unavailable'),
  flag('--detach', 'return immediately; check the result with "maintenance status"'),
  flag('--dry-run', 'show what would change without changing anything'),
  reasonFlag(),
  expectVersionFlag('the maintenance state of the region (see the VERSION column of its status)'),
];

export function maintenanceCommands(ctl: Command, app: App): void {
  const maintenance = ctl
    .command('maintenance')
    .summary('Pause, drain, reload or migrate stores and regions, and show the audit log')
    .description('Control client access to regions and stores during maintenance, and show the audit log.');
  statusCommand(maintenance, app);
  addCommand<ChangeFlags>(maintenance, app, {
    usage: 'set <state> [region]',
    summary: 'Set the maintenance state of regions',
    details: `${STATES.map((state) => MEANING[state]).join(' ')} ${CHOICE_HELP} ${LEFT_ALONE} ${STORE_HELP}`,
    arguments: { state: STATES.join(', '), region: 'region id' },
    examples: [
      'braid ctl maintenance set unavailable 7 --reason "restore a file" --for 1h',
      'braid ctl maintenance set unavailable --store 3 --reason "check the file system"',
      'braid ctl maintenance set available --partition orders',
    ],
    options: [...changeFlags(true), thenFlag()],
    task: ([state], options) => `set ${subjectOf(options)} to the state ${state}`,
    run: (session, [word, region], options) => {
      const state = STATES.find((one) => one === word?.toLowerCase());
      if (state === undefined) {
        throw new UsageError(`${JSON.stringify(word)} is not a maintenance state`, `states are ${STATES.join(', ')}`);
      }
      return change(session, state, region, options);
    },
  });
  addCommand<ChangeFlags>(maintenance, app, {
    usage: 'pause [region]',
    summary: 'Pause regions: requests wait until the regions are resumed',
    details: `After the command returns, no write is acknowledged and no read starts. ${CHOICE_HELP} ${LEFT_ALONE} ${STORE_HELP}`,
    arguments: { region: 'region id' },
    examples: [
      'braid ctl maintenance pause 7 --for 15m --reason "resize the disk"',
      'braid ctl maintenance pause --store 3 --reason upgrade',
    ],
    options: changeFlags(true),
    task: (_, options) => `pause ${subjectOf(options)}`,
    run: (session, [region], options) => change(session, 'paused', region, options),
  });
  addCommand<ChangeFlags>(maintenance, app, {
    usage: 'drain [region]',
    summary: 'Drain regions: puts are refused, reads and deletes continue',
    details: `An empty region stays in the draining state until it is resumed or merged into a neighbor. With --then, the cluster does that automatically, even after this command exits. ${CHOICE_HELP} ${LEFT_ALONE} With --store, this command is the same as "ctl store drain".`,
    arguments: { region: 'region id' },
    examples: [
      'braid ctl maintenance drain 9 --then merge --wait',
      'braid ctl maintenance drain --partition orders --reason "moved out"',
    ],
    options: [...changeFlags(false), thenFlag()],
    task: (_, options) => `drain ${subjectOf(options)}`,
    run: (session, [region], options) => change(session, 'draining', region, options),
  });
  addCommand<ChangeFlags>(maintenance, app, {
    usage: 'resume [region]',
    summary: 'Resume paused or draining regions',
    details: `A region that was paused while draining returns to draining; resume it again to stop draining. ${CHOICE_HELP} ${LEFT_ALONE} For a store, the command returns when the store has reported and caught up.`,
    arguments: { region: 'region id' },
    examples: ['braid ctl maintenance resume 7', 'braid ctl maintenance resume --store 3'],
    options: changeFlags(false),
    task: (_, options) => `resume ${subjectOf(options)}`,
    run: (session, [region], options) => change(session, 'resume', region, options),
  });
  addCommand<ChangeFlags>(maintenance, app, {
    usage: 'lock [region]',
    summary: 'Lock regions against state changes, moves, splits and merges',
    details: `Clients are not affected, and a failed leader is still replaced. Failed replicas are not replaced, and --for and --then are postponed. ${CHOICE_HELP}`,
    arguments: { region: 'region id' },
    examples: [
      'braid ctl maintenance lock 7 --reason "under investigation"',
      'braid ctl maintenance lock --prefix orders/',
    ],
    options: [...choiceFlags(), flag('--force', 'take over a lock that another administrator holds'), ...commonFlags()],
    task: () => 'lock regions',
    run: (session, [region], options) => change(session, 'lock', region, options),
  });
  addCommand<ChangeFlags>(maintenance, app, {
    usage: 'unlock [region]',
    summary: 'Unlock regions without changing their state',
    details: CHOICE_HELP,
    arguments: { region: 'region id' },
    examples: ['braid ctl maintenance unlock 7', 'braid ctl maintenance unlock --partition orders --force'],
    options: [
      ...choiceFlags(),
      flag('--force', 'also release a lock that another administrator or a reload holds'),
      ...commonFlags(),
    ],
    task: () => 'unlock regions',
    run: (session, [region], options) => change(session, 'unlock', region, options),
  });
  reloadCommand(maintenance, app);
  migrateCommand(maintenance, app);
  logCommand(maintenance, app);
}

async function change(
  session: Session,
  to: WantedState,
  region: string | undefined,
  flags: ChangeFlags,
): Promise<ExitCode | void> {
  requireFitting(to, flags);
  if (flags.store !== undefined && !isAboutLock(to)) {
    return changeStore(session, to, { ...flags, store: flags.store }, choiceOf(session, region, flags) !== undefined);
  }
  const choice = requiredChoice(session, region, flags);
  const admin = await session.admin();
  const rows = await changeRegions(session, admin, choice, to, {
    forMs: flags.for,
    afterDrain: flags.then,
    expectVersion: flags.expectVersion,
    dryRun: flags.dryRun ?? false,
    force: flags.force ?? false,
    isDetached: flags.detach ?? false,
  });
  if (flags.dryRun === true) {
    await session.printer.note('dry run: nothing was changed');
  } else if (rows.every(({ outcome }) => outcome === 'unchanged')) {
    await session.printer.note('nothing to do: the region is already in the requested state');
  }
  const changed = rows.flatMap(({ after, outcome }) => (after === undefined || outcome === 'refused' ? [] : [after]));
  if ((flags.allReplicas === true || to === 'unavailable') && changed.length > 0) {
    const interrupted = 'stopped waiting for the replicas; the change is in effect';
    const { applied, total, skippedStoreIds } = await runWait(session, interrupted, (limits) =>
      admin.wait.replicasApplied(changed, limits),
    );
    const skipped = skippedStoreIds.map((id) => `store ${id}`).join(', ');
    await session.printer.note(
      `applied on ${applied}/${total} replicas${skipped === '' ? '' : `; skipped because unreachable: ${skipped}`}`,
    );
  }
  const shape = changeShape(to, session.options.keyFormat);
  if (to === 'draining' && flags.wait === true && changed.length > 0) {
    const now = await watchDrain(session, changed);
    // The keys of one that was merged away are its neighbour's now.
    const holderOf = ({ range }: RegionDetails) => now.find((one) => rangeContains(one.range, range.start));
    await session.printer.list(
      shape,
      rows.map((row) => ({ ...row, after: holderOf(row.before) ?? row.after })),
    );
    await session.printer.note(
      now.some((one) => modeOf(one) === 'draining')
        ? 'no key is left; puts are refused until you resume the region or merge it into a neighbor'
        : 'no key was left, and the --then action is complete',
    );
  } else {
    await session.printer.list(shape, rows);
  }
  return exitCodeOfRows(rows);
}

function requireFitting(to: WantedState, { wait, detach, allReplicas, store, then }: ChangeFlags): void {
  refuseTogether({ '--wait': wait, '--detach': detach });
  refuseTogether({ '--all-replicas': allReplicas, '--detach': detach });
  if (store !== undefined && (then ?? allReplicas) !== undefined) {
    throw new UsageError('--then and --all-replicas apply to regions, not to a store', 'omit them');
  }
  if (then !== undefined && to !== 'draining') {
    throw new UsageError('--then applies only to draining', 'omit it; use --for to end a pause automatically');
  }
}
