/** `braid ctl`: what the placement service knows and does. */
import type { Command } from 'commander';
import { compareBytes } from '../../base/bytes.ts';
import { type ProcessesInfo, REGION_FILTERS, type RegionFilter } from '../../client/admin/admin-wire.ts';
import { formatMeasured, formatNumberOf } from '../../base/units.ts';
import { type App, addCommand } from '../command.ts';
import { type ExpectEpochFlag, choice, expectEpochFlag, flag, reasonFlag, repeated } from '../common-options.ts';
import { registerCompletion } from '../completion.ts';
import { UsageError } from '../failure.ts';
import { arrangeHelp, type HelpSections } from '../help-sections.ts';
import { rangeArgument } from '../kv/arguments.ts';
import { COMMON_MODES } from '../output/mode.ts';
import { section, sectionIfAny } from '../output/printer.ts';
import { formatAge, formatCount, parseId, parseKey, rangeText } from '../text-form.ts';
import { checkCommand } from './check-command.ts';
import { contextCommands } from './context-commands.ts';
import { registerDocumentCommands } from './documents.ts';
import { eventsCommand } from './events.ts';
import { maintenanceCommands } from './maintenance/commands.ts';
import { explainCommands } from './explain-commands.ts';
import { callersCommand } from './callers-command.ts';
import { heatCommand } from './heat-command.ts';
import { memberCommands } from './member-commands.ts';
import { mergeCommand } from './merge-command.ts';
import { txnCommands } from './txn-commands.ts';
import { ruleCommands } from './rule-commands.ts';
import { operatorCommands } from './operator-commands.ts';
import { type OperatorFlags, operatorFlags, runOperator } from './operator-request.ts';
import { regionKeepCommands } from './keep-commands.ts';
import { regionPauseCommands } from './pause-commands.ts';
import { scatterCommand } from './scatter-command.ts';
import { schedulerCommands } from './scheduler-commands.ts';
import { regionViewCommands } from './region-views.ts';
import { storeChangeCommands } from './store-commands.ts';
import {
  STORE_SHAPE,
  operatorObject,
  operatorShape,
  problemSection,
  regionShape,
  showRegion,
  showStore,
  storeObject,
  timeText,
} from './shapes.ts';
import { resolveStore } from './store-name.ts';
import { userCommands } from './user-commands.ts';

const HELP_SECTIONS: HelpSections = {
  'Find out what is happening:': ['status', 'check', 'explain', 'events', 'heat', 'txn'],
  'Manage the processes:': ['store', 'pd', 'maintenance'],
  'Split, merge and place regions:': ['region', 'operator', 'rule', 'scheduler'],
  'Declare a desired state in YAML:': ['apply', 'diff', 'get', 'describe', 'export', 'delete', 'move', 'retry'],
  'Control access:': ['user'],
  'Set up this command line:': ['context', 'completion'],
};

const EXAMPLES: readonly string[] = [
  'braid ctl status',
  'braid ctl region merge 7 9 --wait',
  'braid ctl maintenance pause --store pod3 --reason upgrade',
  'braid ctl maintenance log --since 24h',
];

export function registerCtlCommands(program: Command, app: App): void {
  const ctl = program
    .command('ctl')
    .summary('Inspect and administer the cluster: stores, regions, operators')
    .description('Inspect and administer the cluster through PD.');
  registerCompletion(ctl, app);
  statusCommand(ctl, app);
  checkCommand(ctl, app);
  const store = ctl
    .command('store')
    .summary('List, label, drain and remove stores')
    .description('Manage stores, the processes that hold replicas.');
  storeCommands(store, app);
  storeChangeCommands(store, app);
  const region = ctl
    .command('region')
    .summary('List, split, merge and move regions')
    .description('Manage regions, the key ranges that the data is divided into.');
  regionCommands(region, app);
  regionViewCommands(region, app);
  regionPauseCommands(region, app);
  regionKeepCommands(region, app);
  operatorCommands(
    ctl
      .command('operator')
      .summary('Follow or cancel the splits, merges and moves that PD executes')
      .description('Manage operators, which execute changes to regions step by step.'),
    app,
  );
  userCommands(ctl, app);
  registerDocumentCommands(ctl, app);
  ruleCommands(
    ctl
      .command('rule')
      .summary('Set how many replicas a key range has, and which stores hold them')
      .description('Manage placement rules, which set how many replicas a key range has and which stores hold them.'),
    app,
  );
  txnCommands(ctl, app);
  memberCommands(ctl, app);
  contextCommands(ctl, app);
  eventsCommand(ctl, app);
  heatCommand(ctl, app);
  maintenanceCommands(ctl, app);
  schedulerCommands(ctl, app);
  explainCommands(
    ctl
      .command('explain')
      .summary('Explain why a region is not merged or moved, or what a code means')
      .description('Explain why a request is refused, or what a code means.'),
    app,
  );
  arrangeHelp(ctl, HELP_SECTIONS, EXAMPLES);
}

// ---------------------------------------------------------------------------------------------------------- status

/** The level in use, and who keeps it below what others understand. */
function levelText({ featureLevel, list }: ProcessesInfo): string {
  const best = Math.max(featureLevel, ...list.map((one) => one.featureLevel ?? 0));
  const holders = list.filter((one) => (one.featureLevel ?? 0) < best).map(({ name }) => name);
  return best === featureLevel ? String(featureLevel) : `${featureLevel}, held below ${best} by ${holders.join(', ')}`;
}

function statusCommand(ctl: Command, app: App): void {
  addCommand<object>(ctl, app, {
    usage: 'status',
    summary: 'Show health, stores, regions, running operators and problems on one screen',
    examples: ['braid ctl status', 'braid ctl status -o json --pd 10.0.0.1:2379,10.0.0.2:2379'],
    modes: COMMON_MODES,
    isWatchable: true,
    task: () => 'show the status',
    run: async (session) => {
      const admin = await session.admin();
      const [status, stores, operators] = await Promise.all([
        admin.status(session.limits()),
        admin.stores(session.limits()),
        admin.operators(session.limits()),
      ]);
      const { regions, warmup, processes } = status;
      const isHealthy = status.problems.length === 0;
      const concerns = [
        [regions.withoutLeader, 'without leader'],
        [regions.withDownPeers, 'with down peers'],
        [regions.withPendingPeers, 'catching up'],
        [regions.underReplicated, 'under-replicated'],
        [regions.overReplicated, 'over-replicated'],
        [regions.inJointState, 'in joint state'],
        [regions.holes, 'holes'],
      ]
        .filter(([n]) => (n as number) > 0)
        .map(([n, text]) => `${n} ${text}`);
      await session.printer.single({
        document: {
          kind: 'ClusterStatus',
          healthy: isHealthy,
          ...status,
          storeList: stores.map(storeObject),
          operators: operators.map(operatorObject),
        },
        fields: [
          { name: 'cluster', value: String(status.clusterId) },
          { name: 'health', value: isHealthy ? 'ok' : formatNumberOf(status.problems.length, 'problem') },
          {
            name: 'PD members',
            value: status.members.map((m) => `${m.name}${m.isLeader ? '*' : ''} ${m.clientUrls.join(' ')}`).join(', '),
          },
          { name: 'uptime', value: formatAge(status.uptimeMs) },
          {
            name: 'cluster time',
            value: processes && (timeText(processes.clusterUnixMs) ?? 'unknown, so no entries expire'),
          },
          { name: 'feature level', value: processes && levelText(processes) },
          {
            name: 'scheduling',
            value: warmup.done
              ? 'on'
              : `warming up: ${warmup.reportedRegions} of ${warmup.knownRegions} regions reported`,
          },
          {
            name: 'regions',
            value: `${formatCount(regions.total)}${concerns.length === 0 ? '' : ` (${concerns.join(', ')})`}, ${regions.sizeBytes === 0 ? 'unknown size' : `${formatNumberOf(regions.keys, 'key')}, ${formatMeasured(regions.sizeBytes, regions.unmeasured)}`}, ${formatNumberOf(status.maxReplicas, 'replica')}`,
          },
          { name: 'operators', value: `${status.runningOperators} running` },
        ],
        sections: [
          section(
            'Stores',
            STORE_SHAPE.columns.filter((column) => session.printer.mode === 'wide' || column.isWide !== true),
            stores,
          ),
          sectionIfAny(
            'Operators',
            operatorShape(Date.now()).columns.filter((column) => column.isWide !== true),
            operators,
          ),
          problemSection('Problems', status.problems),
        ],
      });
    },
  });
}

// ---------------------------------------------------------------------------------------------------------- stores

function storeCommands(store: Command, app: App): void {
  addCommand<{ all?: true }>(store, app, {
    usage: 'list',
    isList: true,
    summary: 'List stores',
    examples: ['braid ctl store list', 'braid ctl store list --sort-by -regions -o wide'],
    isWatchable: true,
    options: [flag('--all', 'include removed stores')],
    task: () => 'list stores',
    run: async (session, _, options) => {
      const admin = await session.admin();
      await session.printer.list(STORE_SHAPE, await admin.stores({ ...session.limits(), includeRemoved: options.all }));
    },
  });
  addCommand<object>(store, app, {
    usage: 'show <id>',
    summary: 'Show one store',
    arguments: { id: 'store id or name' },
    examples: ['braid ctl store show 1', 'braid ctl store show 1 -o yaml'],
    isWatchable: true,
    isQuestion: true,
    task: ([id]) => `show store ${id}`,
    run: async (session, [id]) => {
      const storeId = await resolveStore(session, id as string);
      const admin = await session.admin();
      await showStore(session, await admin.store(storeId, session.limits()));
    },
  });
  callersCommand(store, app);
}

// --------------------------------------------------------------------------------------------------------- regions

interface RegionListFlags {
  readonly store?: string;
  readonly filter?: RegionFilter;
  readonly limit?: number;
  readonly prefix?: string;
}

function regionCommands(region: Command, app: App): void {
  addCommand<RegionListFlags>(region, app, {
    usage: 'list [start] [end]',
    isList: true,
    summary: 'List regions in key order',
    details: 'Gaps in the key space are reported as well.',
    arguments: { start: 'a key in the first region', end: 'end of the range, exclusive' },
    examples: [
      'braid ctl region list',
      'braid ctl region list --store 2 --filter pending-peer',
      'braid ctl region list --sort-by -keys -o wide',
    ],
    isWatchable: true,
    options: [
      flag('--prefix <prefix>', 'only regions that hold keys with this prefix'),
      flag('--store <store>', 'only regions with a replica on this store (id or name)'),
      flag('--filter <filter>', `only regions in this condition: ${REGION_FILTERS.join(', ')}`).argParser(
        choice(REGION_FILTERS),
      ),
    ],
    task: () => 'list regions',
    run: async (session, [start, end], options) => {
      const range = rangeArgument(session, start, end, options.prefix);
      const admin = await session.admin();
      const { regions, holes, more } = await admin.regions({
        ...session.limits(),
        start: range.start,
        end: range.end,
        storeId: options.store === undefined ? undefined : await resolveStore(session, options.store),
        filter: options.filter,
        // What is chosen or ordered here is chosen among all of them.
        limit: session.printer.isChoosy ? undefined : options.limit,
      });
      const format = session.options.keyFormat;
      await session.printer.list(regionShape(format), regions, {
        holes: holes.map((hole) => rangeText(hole, format)),
        more,
      });
      for (const hole of holes) {
        await session.printer.note(`no region covers ${rangeText(hole, format)}`);
      }
      if (more) {
        await session.printer.note(`there are more regions than the ${regions.length} listed`);
      }
    },
  });
  addCommand<object>(region, app, {
    usage: 'show <id>',
    summary: 'Show one region with its peers and neighbors',
    arguments: { id: 'region id' },
    examples: ['braid ctl region show 2', 'braid ctl region show 2 -o json --key-format hex'],
    isWatchable: true,
    isQuestion: true,
    task: ([id]) => `show region ${id}`,
    run: (session, [id]) => showRegion(session, parseId(id as string, 'region')),
  });
  addCommand<object>(region, app, {
    usage: 'locate <key>',
    summary: 'Show the region that holds a key',
    arguments: { key: 'the key' },
    examples: ['braid ctl region locate user:1', 'braid ctl region locate user:1 -o name'],
    isQuestion: true,
    task: ([key]) => `locate ${key}`,
    run: (session, [key]) => showRegion(session, { key: parseKey(key as string, session.options.inputKeyFormat) }),
  });
  addCommand<OperatorFlags & { key?: readonly string[]; force?: true }>(region, app, {
    usage: 'split <id>',
    summary: 'Split a region',
    details:
      'The region is split in the middle of its data, or at each --key, which becomes the first key of a new region.',
    arguments: { id: 'region id' },
    examples: ['braid ctl region split 2 --key m', 'braid ctl region split 2 --detach'],
    options: [
      flag('--key <key>', 'key at which to split; may be repeated').argParser(repeated),
      flag('--force', 'split the region even if it is paused for maintenance; both halves stay paused'),
      ...operatorFlags(),
    ],
    task: ([id]) => `split region ${id}`,
    run: async (session, [id], options) => {
      const regionId = parseId(id as string, 'region');
      const keys = [...new Set(options.key)]
        .map((key) => parseKey(key, session.options.inputKeyFormat))
        .toSorted(compareBytes);
      if (keys[0]?.length === 0) {
        throw new UsageError('the split key is empty', 'give a key inside the region, after its start key');
      }
      const force = options.force ?? false;
      return runOperator(session, options, (admin, request) =>
        admin.splitRegion(regionId, keys, { ...request, force }),
      );
    },
  });
  mergeCommand(region, app);
  addCommand<OperatorFlags & { from: string; to: string }>(region, app, {
    usage: 'move <id>',
    summary: 'Move a replica from one store to another',
    arguments: { id: 'region id' },
    examples: ['braid ctl region move 2 --from 1 --to 4', 'braid ctl region move 2 --from 1 --to 4 --detach -o name'],
    options: [
      flag('--from <store>', 'source store (id or name)').makeOptionMandatory(),
      flag('--to <store>', 'destination store (id or name)').makeOptionMandatory(),
      ...operatorFlags(),
    ],
    task: ([id]) => `move region ${id}`,
    run: async (session, [id], options) => {
      const regionId = parseId(id as string, 'region');
      const move = {
        fromStore: await resolveStore(session, options.from),
        toStore: await resolveStore(session, options.to),
      };
      return runOperator(session, options, (admin, request) => admin.moveRegion(regionId, move, request));
    },
  });
  addCommand<ExpectEpochFlag & { off?: true }>(region, app, {
    usage: 'pin <id>',
    summary: 'Exclude a region from automatic splits and merges',
    arguments: { id: 'region id' },
    examples: ['braid ctl region pin 2', 'braid ctl region pin 2 --off'],
    options: [flag('--off', 'unpin the region'), reasonFlag(), expectEpochFlag()],
    task: ([id]) => `change the pin of region ${id}`,
    run: async (session, [id], options) => {
      const regionId = parseId(id as string, 'region');
      const admin = await session.admin();
      const limits = { ...session.limits(), expectEpoch: options.expectVersion };
      if (!(await admin.pinRegion(regionId, options.off !== true, limits))) {
        await session.printer.note('nothing to do: the region is already in the requested state');
      }
      await showRegion(session, regionId);
    },
  });
  scatterCommand(region, app);
  addCommand<OperatorFlags & { to: string }>(region, app, {
    usage: 'transfer-leader <id>',
    summary: 'Make another replica the leader',
    arguments: { id: 'region id' },
    examples: ['braid ctl region transfer-leader 2 --to 3', 'braid ctl region transfer-leader 2 --to 3 --wait -q'],
    options: [
      flag('--to <store>', 'store (id or name) whose replica becomes the leader').makeOptionMandatory(),
      ...operatorFlags(),
    ],
    task: ([id]) => `transfer the leader of region ${id}`,
    run: async (session, [id], options) => {
      const regionId = parseId(id as string, 'region');
      const toStore = await resolveStore(session, options.to);
      return runOperator(session, options, (admin, request) => admin.transferLeader(regionId, toStore, request));
    },
  });
}
