/** `braid pd recover`: what is left of a placement service that lost its majority for good goes on alone. */
import type { Command } from 'commander';
import { InvalidArgumentError } from 'commander';
import { loadPdConfig } from '../../server/config.ts';
import {
  RECOVERY_IDS_AHEAD_DEFAULT,
  RECOVERY_IDS_AHEAD_MAX,
  RECOVERY_IDS_AHEAD_MIN,
  RECOVERY_TIME_AHEAD_MS_DEFAULT,
  RECOVERY_TIME_AHEAD_MS_MAX,
  RECOVERY_TIME_AHEAD_MS_MIN,
  type Recovery,
  recoverPd,
} from '../../server/pd/recover.ts';
import { type App, addCommand } from '../command.ts';
import { count, duration, flag, words } from '../common-options.ts';
import { confirmByName } from '../confirm.ts';
import type { Single } from '../output/printer.ts';
import { formatAge, formatCount } from '../text-form.ts';

interface RecoverFlags {
  readonly config?: string;
  readonly dataDir?: string;
  readonly fromStores?: readonly string[];
  readonly idsAhead: number;
  readonly timeAhead: number;
  readonly dryRun?: true;
  readonly yes?: true;
}

function timeAhead(text: string): number {
  const ms = duration(text);
  if (ms < RECOVERY_TIME_AHEAD_MS_MIN || ms > RECOVERY_TIME_AHEAD_MS_MAX) {
    throw new InvalidArgumentError(
      `Write a duration from ${formatAge(RECOVERY_TIME_AHEAD_MS_MIN)} to ${formatAge(RECOVERY_TIME_AHEAD_MS_MAX)}.`,
    );
  }
  return ms;
}

export function registerPdRecover(pd: Command, app: App): void {
  addCommand<RecoverFlags>(pd, app, {
    usage: 'recover',
    summary: 'Recover PD from one surviving member, or rebuild it from the stores',
    details:
      'Run this on the data directory of a stopped member. It removes all other members, so make sure that they are stopped and can never start again. Changes that they committed without this member are lost. Ids, timestamps and document versions skip ahead, so that none is issued twice. If no member has a usable directory, --from-stores builds a new one with the cluster id, stores and regions that the stores know.',
    examples: [
      'braid pd recover --data-dir pd2 --dry-run',
      'braid pd recover --data-dir pd2 --yes -o json',
      'braid pd recover --data-dir new-pd --from-stores 127.0.0.1:20160',
    ],
    options: [
      flag('--config <file>', 'configuration file (TOML) of the member, used to find its data directory'),
      flag('--data-dir <directory>', 'data directory of the surviving member, or the new directory for --from-stores'),
      flag(
        '--from-stores <sources>',
        'addresses of running stores or data directories of stopped ones, separated by commas',
      ).argParser((text: string, earlier: readonly string[] | undefined) => [...(earlier ?? []), ...words(text)]),
      flag('--ids-ahead <count>', 'how many ids to skip')
        .default(RECOVERY_IDS_AHEAD_DEFAULT)
        .argParser(count(RECOVERY_IDS_AHEAD_MIN, RECOVERY_IDS_AHEAD_MAX)),
      flag('--time-ahead <duration>', 'how far to advance timestamps')
        .default(RECOVERY_TIME_AHEAD_MS_DEFAULT, formatAge(RECOVERY_TIME_AHEAD_MS_DEFAULT))
        .argParser(timeAhead),
      flag('--dry-run', 'show what would change without changing anything'),
      flag('--yes', 'do not ask for confirmation'),
    ],
    task: () => 'recover PD',
    run: async (session, _, options) => {
      const { config } = loadPdConfig({
        file: options.config,
        env: session.io.env,
        flags: { 'pd.data-dir': options.dataDir },
      });
      const { dataDir } = config.pd;
      const { createRealProcess } = await import('./real-process.ts');
      const { fromStores } = options;
      // Running stores are asked with the certificate of the command line, or else with that of the member.
      const tls = fromStores === undefined ? {} : { tls: { ...config.tls, ...(await session.target()).tls } };
      const real = createRealProcess({
        log: { ...config.log, level: 'error' },
        fields: { role: 'pd-recover' },
        ...tls,
      });
      try {
        const { idsAhead, timeAhead: timeAheadMs } = options;
        if (fromStores !== undefined) {
          const { rebuildFromStores } = await import('./pd-rebuild.ts');
          const request = { sources: fromStores, dataDir, idsAhead, timeAheadMs, isYes: options.yes };
          await rebuildFromStores(session, real.env, { ...request, isDryRun: options.dryRun === true });
          return;
        }
        const recover = (isDryRun: boolean): Promise<Recovery> =>
          recoverPd(real.env, dataDir, { idsAhead, timeAheadMs, isDryRun });
        const planned = await recover(true);
        if (options.dryRun === true) {
          await session.printer.note('dry run: nothing was changed');
          await session.printer.single(recoverySingle(planned, dataDir));
          return;
        }
        await confirmByName(session, planText(planned), planned.survivor.name, options.yes);
        const done = await recover(false);
        await session.printer.single(recoverySingle(done, dataDir));
        await session.printer.note(
          `${done.survivor.name} is now the only member: start it with "braid pd --name ${done.survivor.name} --data-dir ${dataDir}", then add members with --join and empty directories`,
        );
      } finally {
        await real.close();
      }
    },
  });
}

const names = (members: Recovery['lost']): string => members.map(({ name }) => name).join(', ');

const planText = ({ survivor, lost }: Recovery): string =>
  `${survivor.name} will become the only PD member; ${names(lost)} can never rejoin, and changes committed without ${survivor.name} will be lost.`;

const timeText = (unixMs: number): string => (unixMs === 0 ? 'none' : new Date(unixMs).toISOString());

function recoverySingle(recovery: Recovery, dataDir: string): Single {
  const { survivor, lost, ids, timeMs, documentVersion, unconfirmedEntries, clusterId } = recovery;
  return {
    document: {
      kind: 'PlacementRecovery',
      clusterId,
      dataDir,
      survivor,
      lost,
      unconfirmedEntries,
      ids,
      timestampsFrom: { before: timeText(timeMs.before), after: timeText(timeMs.after) },
      documentVersion,
    },
    name: survivor.name,
    fields: [
      { name: 'cluster', value: String(clusterId) },
      { name: 'surviving member', value: `${survivor.name} at ${survivor.address}` },
      { name: 'forgotten', value: names(lost) },
      { name: 'ids above', value: `${formatCount(ids.after)}, previously ${formatCount(ids.before)}` },
      { name: 'timestamps from', value: `${timeText(timeMs.after)}, previously ${timeText(timeMs.before)}` },
      {
        name: 'document versions above',
        value: `${formatCount(documentVersion.after)}, previously ${formatCount(documentVersion.before)}`,
      },
      { name: 'unconfirmed log entries', value: unconfirmedEntries },
    ],
  };
}
