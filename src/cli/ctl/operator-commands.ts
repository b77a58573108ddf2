/** `braid ctl operator`: the changes under way, those that ended, and new ones by name. */
import type { Command } from 'commander';
import { type App, addCommand } from '../command.ts';
import { flag, reasonFlag } from '../common-options.ts';
import { UsageError, didYouMean } from '../failure.ts';
import type { Session } from '../session.ts';
import { parseId, parseKey } from '../text-form.ts';
import { type OperatorFlags, type Submit, operatorFlags, runOperator, showOperator } from './operator-request.ts';
import { watchOperator } from './operator-watch.ts';
import { operatorShape, operatorSingle } from './shapes.ts';
import { resolveStore } from './store-name.ts';

interface OperatorFilters {
  readonly kind?: string;
  readonly region?: string;
}

interface OperatorListFlags extends OperatorFilters {
  readonly ended?: true;
}

const filterFlags = (): ReturnType<typeof flag>[] => [
  flag('--kind <kind>', 'only merge, move, split, replica, region, leader or admin operators'),
  flag('--region <id>', 'only operators of this region'),
];

/** What can be asked of one region by name, as pd-ctl names it (tikv/pd tools/pd-ctl/pdctl/command/operator.go). */
interface Wish {
  /** The arguments in words. */
  readonly usage: string;
  readonly summary: string;
  /** How many there are behind the region, at least and at most. */
  readonly arguments: readonly [number, number];
  /** Checks the arguments and resolves store names before the request is submitted. */
  readonly prepare: (region: number, more: readonly string[], session: Session) => Submit | Promise<Submit>;
}

/** Returns a request whose only argument after the region is a store. */
const onStore = (summary: string, submitFor: (region: number, store: number) => Submit): Wish => ({
  usage: 'REGION STORE',
  summary,
  arguments: [1, 1],
  prepare: async (region, [store], session) => submitFor(region, await resolveStore(session, store as string)),
});

const WISHES: Readonly<Record<string, Wish>> = {
  'transfer-leader': onStore(
    'transfer leadership to the replica on a store',
    (region, store) => (admin, options) => admin.transferLeader(region, store, options),
  ),
  'transfer-peer': {
    usage: 'REGION FROM TO',
    summary: 'move a replica from one store to another',
    arguments: [2, 2],
    prepare: async (region, [from, to], session) => {
      const fromStore = await resolveStore(session, from as string);
      const toStore = await resolveStore(session, to as string);
      return (admin, options) => admin.moveRegion(region, { fromStore, toStore }, options);
    },
  },
  'add-peer': onStore(
    'add a voting replica',
    (region, store) => (admin, options) => admin.addPeer(region, store, options),
  ),
  'add-learner': onStore(
    'add a non-voting replica',
    (region, store) => (admin, options) => admin.addPeer(region, store, { ...options, learner: true }),
  ),
  'remove-peer': onStore(
    'remove the replica on a store',
    (region, store) => (admin, options) => admin.removePeer(region, store, options),
  ),
  'merge-region': {
    usage: 'REGION TARGET',
    summary: 'merge the region into an adjacent region',
    arguments: [1, 1],
    prepare: (region, more) => {
      const target = parseId(more[0] as string, 'region');
      return (admin, options) => admin.mergeRegions({ source: region, target }, options);
    },
  },
  'split-region': {
    usage: 'REGION [KEY...]',
    summary: 'split the region at the given keys, or in the middle',
    arguments: [0, 64],
    prepare: (region, more, session) => {
      const keys = more.map((text) => parseKey(text, session.options.inputKeyFormat));
      return (admin, options) => admin.splitRegion(region, keys, options);
    },
  },
  'scatter-region': {
    usage: 'REGION',
    summary: 'move the replicas and the leader to the least used stores',
    arguments: [0, 0],
    prepare: (region) => (admin, options) => admin.scatterRegion(region, options),
  },
};

async function listOperators(session: Session, options: OperatorFilters, isEnded: boolean): Promise<void> {
  const regionId = options.region === undefined ? undefined : parseId(options.region, 'region');
  const admin = await session.admin();
  const found = isEnded
    ? await admin.finishedOperators({ ...session.limits(), regionId })
    : await admin.operators(session.limits());
  const shown = found.filter(
    (one) =>
      (options.kind === undefined || one.kinds.includes(options.kind)) &&
      (regionId === undefined || one.regionId === regionId),
  );
  await session.printer.list(operatorShape(Date.now()), shown);
  if (shown.length === 0) {
    await session.printer.note(isEnded ? 'no finished operators' : 'no running operators');
  }
}

export function operatorCommands(operator: Command, app: App): void {
  addCommand<OperatorListFlags>(operator, app, {
    usage: 'list',
    isList: true,
    summary: 'List running or finished operators',
    examples: ['braid ctl operator list', 'braid ctl operator list --ended --limit 10'],
    isWatchable: true,
    options: [flag('--ended', 'list finished operators, latest first'), ...filterFlags()],
    task: () => 'list operators',
    run: (session, _, options) => listOperators(session, options, options.ended === true),
  });
  addCommand<{ watch?: true }>(operator, app, {
    usage: 'show <id>',
    summary: 'Show one operator with its phases and steps',
    details:
      "For a merge, it also shows each store's step, the applied and last index of its source, the entries that it took from CommitMerge, and its path.",
    arguments: { id: 'operator id' },
    examples: ['braid ctl operator show 12', 'braid ctl operator show 12 --watch'],
    isQuestion: true,
    options: [flag('-w, --watch', 'follow the operator until it finishes')],
    task: ([id]) => `show operator ${id}`,
    run: async (session, [id], options) => {
      const operatorId = parseId(id as string, 'operator');
      const admin = await session.admin();
      const found =
        options.watch === true
          ? await watchOperator(session, admin, operatorId)
          : await admin.operator(operatorId, session.limits());
      session.io.onOperator?.(found);
      await session.printer.single(operatorSingle(found, Date.now(), session.options.keyFormat));
    },
  });
  addCommand<OperatorFilters>(operator, app, {
    usage: 'history',
    isList: true,
    summary: 'List finished operators, latest first',
    details: 'This is the same as list --ended. The setting placement.operator-history-max limits the list.',
    examples: ['braid ctl operator history --kind merge', 'braid ctl operator history --region 2 --limit 5 -o json'],
    isWatchable: true,
    options: filterFlags(),
    task: () => 'list finished operators',
    run: (session, _, options) => listOperators(session, options, true),
  });
  addCommand<OperatorFlags>(operator, app, {
    usage: 'add <what> <region> [more...]',
    summary: 'Start an operator on a region',
    details: `Available operators:
${Object.entries(WISHES)
  .map(([what, { usage, summary }]) => `  ${`${what} ${usage}`.padEnd(38)}${summary}`)
  .join('\n')}`,
    arguments: { what: 'kind of operator', region: 'region id', more: 'arguments of the operator, see above' },
    examples: [
      'braid ctl operator add transfer-leader 2 3',
      'braid ctl operator add add-learner 2 4 --dry-run',
      'braid ctl operator add merge-region 4 2 --wait',
    ],
    options: operatorFlags(),
    task: ([what, region]) => `run ${what} on region ${region}`,
    run: async (session, [what, region, ...more], options) => {
      const wish = WISHES[what as string];
      if (wish === undefined) {
        const hint =
          didYouMean(what as string, Object.keys(WISHES)) ?? `choose one of ${Object.keys(WISHES).join(', ')}`;
        throw new UsageError(`there is no operator ${JSON.stringify(what)}`, hint);
      }
      const [least, most] = wish.arguments;
      if (more.length < least || more.length > most) {
        throw new UsageError(
          `${what} takes ${least === most ? least : `${least} to ${most}`} arguments after the region, not ${more.length}`,
          `write: braid ctl operator add ${what} ${wish.usage}`,
        );
      }
      const regionId = parseId(region as string, 'region');
      return runOperator(session, options, await wish.prepare(regionId, more, session));
    },
  });
  addCommand<object>(operator, app, {
    usage: 'cancel <id>',
    summary: 'Cancel a running operator',
    details: 'Completed steps are not undone. The stores finish a prepared merge even if its operator is canceled.',
    arguments: { id: 'operator id' },
    examples: ['braid ctl operator cancel 12', 'braid ctl operator cancel 12 -o json'],
    options: [reasonFlag()],
    task: ([id]) => `cancel operator ${id}`,
    run: async (session, [id]) => {
      const operatorId = parseId(id as string, 'operator');
      const admin = await session.admin();
      const ended = await admin.cancelOperator(operatorId, session.limits());
      await showOperator(session, ended);
      if (ended.outcome === 'pending') {
        await session.printer.note(
          `the stores already have the command, and may complete it; see the outcome with: braid ctl operator show ${ended.id} --watch`,
        );
      }
    },
  });
}
