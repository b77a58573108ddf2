/** `braid ctl store …`: the commands that drain, remove and configure stores. */
import type { Command, Option } from 'commander';
import { formatMeasured, formatNumberOf } from '../../base/units.ts';
import type { AdminClient } from '../../client/admin/admin.ts';
import type { StoreInfo, StoreSettingsChange } from '../../client/admin/admin-wire.ts';
import { drainProgress } from '../../client/admin/conditions.ts';
import { type App, type CommandSpec, addCommand } from '../command.ts';
import { type ExpectVersionFlag, expectedVersion, expectVersionFlag, flag, reasonFlag } from '../common-options.ts';
import { confirmByName } from '../confirm.ts';
import { UsageError, refuseTogether } from '../failure.ts';
import type { Session } from '../session.ts';
import type { OperatorFlags } from './operator-request.ts';
import { showStore } from './shapes.ts';
import { resolveStore } from './store-name.ts';
import { progressPrinter, runWait } from './waiting.ts';

const LIMIT_MAX = 1_000_000;

export interface DrainFlags extends ExpectVersionFlag, Pick<OperatorFlags, 'wait' | 'detach' | 'dryRun'> {
  readonly yes?: true;
  readonly destroyed?: true;
}

const expectStore = (): Option => expectVersionFlag('the settings record of the store (see "braid ctl store show")');

const planFlags = (): Option[] => [
  flag('--dry-run', 'show what would happen without changing anything'),
  flag('--yes', 'do not ask for confirmation'),
  reasonFlag(),
  expectStore(),
];

export function storeChangeCommands(store: Command, app: App): void {
  addCommand<DrainFlags>(store, app, {
    usage: 'drain <id>',
    summary: 'Move all replicas off a store and remove it',
    details:
      'All replicas move to other stores, and then the store is marked as removed. The request is refused if too few stores would be left. Use cancel-drain to stop a drain in progress.',
    arguments: { id: 'store id or name' },
    examples: ['braid ctl store drain 3', 'braid ctl store drain 3 --yes --wait --timeout 30m'],
    options: [
      flag('--wait', 'wait until the store is removed and show progress; the default on a terminal'),
      flag('--detach', 'return immediately; the default without a terminal'),
      flag(
        '--destroyed',
        'the machine and its disk are permanently lost; this cannot be undone, and is refused while the store runs',
      ),
      ...planFlags(),
    ],
    task: ([id]) => `drain store ${id}`,
    run: async (session, [id], options) => drainStore(session, await resolveStore(session, id as string), options),
  });
  addCommand<ExpectVersionFlag>(store, app, {
    usage: 'cancel-drain <id>',
    summary: 'Cancel the drain of a store and use the store again',
    arguments: { id: 'store id or name' },
    examples: ['braid ctl store cancel-drain 3', 'braid ctl store cancel-drain 3 -o json'],
    options: [reasonFlag(), expectStore()],
    task: ([id]) => `cancel the drain of store ${id}`,
    run: async (session, [id], options) => {
      const admin = await session.admin();
      const limits = { ...session.limits(), ...expectedVersion(options) };
      return showStore(session, await admin.setStoreState(await resolveStore(session, id as string), 'up', limits));
    },
  });
  addCommand<DrainFlags>(store, app, {
    usage: 'remove <id>',
    summary: 'Permanently remove a store that is down and empty',
    details: 'Its id cannot be reused. To remove a running store, use drain.',
    arguments: { id: 'store id or name' },
    examples: ['braid ctl store remove 3', 'braid ctl store remove 3 --yes'],
    options: planFlags(),
    task: ([id]) => `remove store ${id}`,
    run: async (session, [id], options) => {
      const storeId = await resolveStore(session, id as string);
      const admin = await session.admin();
      const expected = expectedVersion(options);
      await admin.setStoreState(storeId, 'removed', { ...session.limits(), ...expected, dryRun: true });
      if (options.dryRun === true) {
        await session.printer.note(`dry run: store ${storeId} would be marked as removed`);
        return showStore(session, await admin.store(storeId, session.limits()));
      }
      await confirmByName(
        session,
        `Store ${storeId} will be marked as removed, and its id cannot be reused.`,
        String(storeId),
        options.yes,
      );
      return showStore(session, await admin.setStoreState(storeId, 'removed', { ...session.limits(), ...expected }));
    },
  });
  settingCommand(store, app, {
    usage: 'label <id> [labels...]',
    summary: 'Add labels to a store, or replace them',
    details:
      'Write labels as key=value; key= removes a label. The change lasts until the store starts with a new value for that key. Location labels define which stores share a failure domain.',
    arguments: { id: 'store id or name', labels: 'labels as key=value' },
    examples: ['braid ctl store label 1 zone=a host=h1', 'braid ctl store label 1 zone=b --replace'],
    options: [flag('--replace', 'replace all existing labels')],
    change: ([, ...labels], flags) => {
      const pairs = labels.map((label) => {
        const at = label.indexOf('=');
        if (at < 1) {
          throw new UsageError(`${JSON.stringify(label)} is not a label`, 'write key=value, for example zone=a');
        }
        return [label.slice(0, at), label.slice(at + 1)] as const;
      });
      if (pairs.length === 0 && flags['replace'] !== true) {
        throw new UsageError('no label was given', 'write key=value, for example zone=a');
      }
      return { labels: Object.fromEntries(pairs), replaceLabels: flags['replace'] === true };
    },
  });
  settingCommand(store, app, {
    usage: 'weight <id>',
    summary: 'Give a store a larger or smaller share of leaders or data',
    details: 'Weights are relative to other stores, 0.01 to 100; the default is 1.',
    arguments: { id: 'store id or name' },
    examples: ['braid ctl store weight 1 --leader 2', 'braid ctl store weight 1 --leader 1 --region 0.5'],
    options: [flag('--leader <weight>', 'share of leaders'), flag('--region <weight>', 'share of data')],
    change: (_, flags) => {
      const weight = (name: 'leader' | 'region'): number | undefined => {
        const text = flags[name];
        if (text === undefined) {
          return undefined;
        }
        const value = Number(text);
        if (typeof text !== 'string' || !(value > 0)) {
          throw new UsageError(`${JSON.stringify(text)} is not a weight`, 'give a number from 0.01 to 100');
        }
        return value;
      };
      const [leaderWeight, regionWeight] = [weight('leader'), weight('region')];
      if (leaderWeight === undefined && regionWeight === undefined) {
        throw new UsageError('no weight was given', 'give --leader or --region');
      }
      return { leaderWeight, regionWeight };
    },
  });
  settingCommand(store, app, {
    usage: 'limit <id> <count>',
    summary: 'Limit how many large replicas are added to or removed from a store per minute',
    details: '0 means no limit, and "default" restores the cluster setting.',
    arguments: { id: 'store id or name', count: 'replicas per minute, 0, or default' },
    examples: ['braid ctl store limit 1 200', 'braid ctl store limit 1 default'],
    options: [],
    change: ([, count]) => {
      if (count === 'default') {
        return { limitPerMinute: null };
      }
      if (!/^\d{1,7}$/.test(count as string) || Number(count) > LIMIT_MAX) {
        throw new UsageError(`${JSON.stringify(count)} is not a limit`, `give 0 to ${LIMIT_MAX}, or default`);
      }
      return { limitPerMinute: Number(count) };
    },
  });
  settingCommand(store, app, {
    usage: 'evict-leaders <id>',
    summary: 'Move all leaders off a store and keep them off',
    details: 'The setting persists across restarts until you pass --off.',
    arguments: { id: 'store id or name' },
    examples: ['braid ctl store evict-leaders 2', 'braid ctl store evict-leaders 2 --off'],
    options: [flag('--off', 'allow leaders on the store again')],
    change: (_, flags) => ({ leadersEvicted: flags['off'] !== true }),
  });
}

interface SettingSpec extends Pick<CommandSpec<object>, 'usage' | 'summary' | 'details' | 'arguments' | 'examples'> {
  readonly options: readonly Option[];
  readonly change: (args: readonly string[], flags: Readonly<Record<string, unknown>>) => StoreSettingsChange;
}

function settingCommand(store: Command, app: App, spec: SettingSpec): void {
  addCommand<Readonly<Record<string, unknown>> & ExpectVersionFlag>(store, app, {
    ...spec,
    options: [...spec.options, reasonFlag(), expectStore()],
    task: ([id]) => `change store ${id}`,
    run: async (session, args, flags) => {
      const storeId = await resolveStore(session, args[0] as string);
      const change = spec.change(args, flags);
      const admin = await session.admin();
      const limits = { ...session.limits(), ...expectedVersion(flags) };
      return showStore(session, await admin.setStoreSettings(storeId, change, limits));
    },
  });
}

/** Starts to drain a store. It waits for the end with --wait, and by default on a terminal. */
export async function drainStore(session: Session, storeId: number, flags: DrainFlags): Promise<void> {
  refuseTogether({ '--wait': flags.wait, '--detach': flags.detach });
  const admin = await session.admin();
  const request = { ...expectedVersion(flags), physicallyDestroyed: flags.destroyed ?? false };
  // The dry run reports a refusal before the user is asked to confirm.
  const before = await admin.setStoreState(storeId, 'removing', { ...session.limits(), ...request, dryRun: true });
  const plan = `${formatNumberOf(before.regionCount, 'replica')} (${formatMeasured(before.regionSizeBytes, before.unmeasuredRegions ?? 0)}) and ${formatNumberOf(before.leaderCount, 'leader')} will move away from store ${storeId}; then it is removed.`;
  if (flags.dryRun === true) {
    await session.printer.note(`dry run: ${plan}`);
    return showStore(session, before);
  }
  await confirmByName(session, plan, String(storeId), flags.yes);
  const started = await admin.setStoreState(storeId, 'removing', { ...session.limits(), ...request });
  const waits = flags.wait ?? (flags.detach === true ? false : session.io.stderr.isTerminal);
  if (!waits) {
    await session.printer.note(
      `follow it with: braid ctl store show ${storeId}, or braid ctl explain store ${storeId}`,
    );
    return showStore(session, started);
  }
  return showStore(session, await watchDrain(session, admin, started));
}

export const drainLine = (store: StoreInfo, nowUnixMs: number): string =>
  `store ${store.id}${store.state === 'removed' ? ' is empty and removed' : `: ${drainProgress(store, nowUnixMs).text}`}`;

async function watchDrain(session: Session, admin: AdminClient, started: StoreInfo): Promise<StoreInfo> {
  const print = progressPrinter(session, { redraws: true });
  const onProgress = (store: StoreInfo): Promise<void> => {
    const line = drainLine(store, Date.now());
    const blocker = store.blockers.find((problem) => problem.code !== 'PeersLeft');
    return print(
      blocker === undefined ? line : `${line}; waiting: ${blocker.message} (${blocker.code}): ${blocker.hint}`,
    );
  };
  const interrupted = `stopped watching; draining continues, check it with: braid ctl store show ${started.id}`;
  const removed = await runWait(session, interrupted, (limits) =>
    admin.wait.storeRemoved(started, { ...limits, onProgress }),
  );
  await onProgress(removed);
  return removed;
}
