/** `braid ctl apply`, `get`, `describe`, `delete`, `diff`, `export`, `retry`: documents of all kinds. */
import type { Command } from 'commander';
import { formatAge } from '../../base/units.ts';
import type {
  DocumentInfo,
  DocumentKind,
  DocumentResult,
  DocumentsRefusedError,
} from '../../client/admin/documents.ts';
import { DeadlineExceededError, RefusedError } from '../../client/core/errors.ts';
import { type App, addCommand } from '../command.ts';
import {
  type ExpectVersionFlag,
  expectVersionFlag,
  expectedVersion,
  flag,
  positive,
  reasonFlag,
  repeated,
} from '../common-options.ts';
import { WaitEndedError } from '../ending.ts';
import { EXIT_DONE, EXIT_NO } from '../exit-code.ts';
import { UsageError, didYouMean, refuseTogether } from '../failure.ts';
import { toPlainYaml } from '../output/document.ts';
import { isMachineMode } from '../output/mode.ts';
import type { Session } from '../session.ts';
import { exportedDocument, exportText, inApplyOrder, isWorthKeeping } from '../../documents/export.ts';
import { followCopies } from './document-copies.ts';
import { readDocuments } from './document-file.ts';
import { printDocument, watchDocuments } from './document-watch.ts';
import {
  DOCUMENT_SHAPE,
  RESULT_SHAPE,
  documentName,
  documentSingle,
  fullDocument,
  lineDiff,
  specYaml,
  statusText,
} from './document-shapes.ts';
import type { OperatorFlags } from './operator-request.ts';

/** Words for kinds on the command line; plurals, and the nouns of other commands, mean the same. */
const KINDS: Readonly<Record<string, DocumentKind | undefined>> = {
  partition: 'Partition',
  partitions: 'Partition',
  assignment: 'Assignment',
  assignments: 'Assignment',
  'placement-rule': 'PlacementRule',
  'placement-rules': 'PlacementRule',
  rule: 'PlacementRule',
  rules: 'PlacementRule',
  scheduler: 'Scheduler',
  schedulers: 'Scheduler',
  checker: 'Scheduler',
  checkers: 'Scheduler',
  config: 'Config',
  configs: 'Config',
  stream: 'Stream',
  streams: 'Stream',
  user: 'User',
  users: 'User',
  revocation: 'Revocation',
  revocations: 'Revocation',
  all: undefined,
};
const ONE_KIND_WORDS = 'partition, assignment, placement-rule, scheduler, stream, user, revocation or config';
const KIND_WORDS = 'partition, assignment, placement-rule, scheduler, stream, user, revocation, config or all';

/** Without --timeout, a wait ends after this long without a copy that makes progress. */
const WAIT_MS_DEFAULT = 600_000;

function kindOf(word: string, allowsAll: boolean): DocumentKind | undefined {
  const key = word.toLowerCase();
  if (!Object.hasOwn(KINDS, key) || (key === 'all' && !allowsAll)) {
    const hint = didYouMean(word, Object.keys(KINDS)) ?? `write ${allowsAll ? KIND_WORDS : ONE_KIND_WORDS}`;
    throw new UsageError(`${JSON.stringify(word)} is not a kind of document`, hint);
  }
  return KINDS[key];
}

const oneKind = (word: string): DocumentKind => kindOf(word, false) as DocumentKind;

export function registerDocumentCommands(ctl: Command, app: App): void {
  applyCommand(ctl, app);
  diffCommand(ctl, app);
  moveCommand(ctl, app);
  getCommand(ctl, app);
  describeCommand(ctl, app);
  deleteCommand(ctl, app);
  exportCommand(ctl, app);
  const retry = ctl
    .command('retry')
    .summary('Retry an Assignment that has stalled')
    .description('Retry a document whose operators failed too often.');
  retryCommand(retry, app);
}

const fileFlag = (): ReturnType<typeof flag> =>
  flag('-f, --file <file>', 'file with YAML or JSON documents, or - for stdin; may be repeated')
    .makeOptionMandatory()
    .argParser(repeated);

// ---------------------------------------------------------------------------------------------------------- applying

interface ApplyFlags extends Pick<OperatorFlags, 'wait' | 'detach' | 'dryRun'> {
  readonly file: readonly string[];
}

function applyCommand(ctl: Command, app: App): void {
  addCommand<ApplyFlags>(ctl, app, {
    usage: 'apply',
    summary: 'Create or change documents: Partitions, Assignments, placement rules, schedulers, settings',
    details: 'The documents are applied atomically: all of them or none. Applying an unchanged document has no effect.',
    examples: [
      'braid ctl apply -f examples/part1.yaml',
      'braid ctl apply -f - --wait',
      'braid ctl apply -f a1.yaml --dry-run',
      "braid ctl apply -f examples/placement.yaml --reason 'new disks'",
    ],
    options: [
      fileFlag(),
      flag('--dry-run', 'show the result for each document without applying it'),
      flag('--wait', 'wait until Partitions are served and Assignments have completed; the default on a terminal'),
      flag('--detach', 'return immediately; the default without a terminal'),
      reasonFlag(),
    ],
    task: () => 'apply the documents',
    run: async (session, _, options) => {
      refuseTogether({ '--wait': options.wait, '--detach': options.detach });
      const documents = await readDocuments(session.io, options.file);
      return applyAndWait(session, documents, options);
    },
  });
}

/** Applies documents, prints what became of each, and follows them if that is wanted. */
async function applyAndWait(
  session: Session,
  documents: readonly unknown[],
  flags: Omit<ApplyFlags, 'file'>,
): Promise<void> {
  const admin = await session.admin();
  const { version } = await admin.documents.list(session.limits());
  const results = await applied(session, documents, flags.dryRun ?? false);
  await session.printer.list(RESULT_SHAPE, results, flags.dryRun === true ? { dryRun: true } : {});
  await noteWarnings(session, results);
  const waits = flags.wait ?? (flags.detach === true ? false : session.io.stderr.isTerminal);
  if (flags.dryRun === true) {
    await session.printer.note('dry run: nothing was changed');
  } else if (waits) {
    await waitSettled(session, version, results);
  }
}

interface MoveFlags extends Omit<ApplyFlags, 'file'> {
  readonly to: string;
  readonly from?: string;
  readonly proxyThreshold?: string;
}

function moveCommand(ctl: Command, app: App): void {
  addCommand<MoveFlags>(ctl, app, {
    usage: 'move <partition>',
    summary: 'Move a Partition from its pod to another one',
    details: 'Creates an Assignment of type InterWorkerMove, which you can watch and delete like any other.',
    arguments: { partition: 'name of the Partition' },
    examples: ['braid ctl move part1 --to dstPod --wait', 'braid ctl move part1 --from srcPod --to dstPod --dry-run'],
    options: [
      flag('--to <pod>', 'destination pod').makeOptionMandatory(),
      flag('--from <pod>', 'refuse unless this pod is the current primary'),
      flag('--proxy-threshold <duration>', 'how long the old pod serves clients with outdated routes'),
      flag('--dry-run', 'validate the move without starting it'),
      flag('--wait', 'wait until the move has completed; the default on a terminal'),
      flag('--detach', 'return immediately; the default without a terminal'),
      reasonFlag(),
    ],
    task: ([partition]) => `move partition ${partition}`,
    run: async (session, [name], options) => {
      refuseTogether({ '--wait': options.wait, '--detach': options.detach });
      const admin = await session.admin();
      const partition = await admin.documents.get('Partition', name as string, session.limits());
      const { version } = await admin.documents.list(session.limits());
      const from = options.from ?? primaryPod(partition.spec);
      const document = {
        kind: 'Assignment',
        // Every move is an Assignment of its own, also one that was made before.
        metadata: { name: `move-${partition.metadata.name}-${version + 1}` },
        spec: {
          type: 'InterWorkerMove',
          moveParams: {
            partition: partition.metadata.name,
            from,
            to: options.to,
            proxyThreshold: options.proxyThreshold,
          },
        },
      };
      return applyAndWait(session, [document], options);
    },
  });
}

function primaryPod(spec: DocumentInfo['spec']): unknown {
  const pods = spec['assignedPods'];
  return Array.isArray(pods)
    ? (pods as { readonly name: unknown; readonly type: unknown }[]).find(({ type }) => type === 'primary')?.name
    : spec['primary'];
}

async function noteWarnings(session: Session, results: readonly DocumentResult[]): Promise<void> {
  for (const result of results) {
    for (const warning of result.warnings) {
      await session.printer.note(`warning: ${documentName(result)}: ${warning}`);
    }
  }
}

/** Told by what it carries: its class comes with all the code that talks to a cluster. */
const isDocumentsRefused = (error: unknown): error is DocumentsRefusedError =>
  error instanceof RefusedError && 'results' in error;

/** Prints the result of every document also when one of them makes the whole request fail. */
async function applied(
  session: Session,
  documents: readonly unknown[],
  dryRun: boolean,
): Promise<readonly DocumentResult[]> {
  const admin = await session.admin();
  try {
    return await admin.documents.apply(documents, { ...session.limits(), dryRun });
  } catch (error) {
    if (isDocumentsRefused(error) && (isMachineMode(session.printer.mode) || error.results.length > 1)) {
      await session.printer.list(RESULT_SHAPE, error.results);
    }
    throw error;
  }
}

/** Follows the applied documents until each of them is as wished, with a line on stderr for every step. */
async function waitSettled(session: Session, afterVersion: number, results: readonly DocumentResult[]): Promise<void> {
  const admin = await session.admin();
  session.hasChanged ||= results.some(({ outcome }) => outcome !== 'unchanged');
  const open = new Map(
    results.filter(({ after }) => after !== undefined).map((result) => [documentName(result), result] as const),
  );
  const limitMs = session.isTimeoutGiven ? session.leftMs : WAIT_MS_DEFAULT;
  const ended = new AbortController();
  const timer = setTimeout(() => ended.abort(), limitMs);
  const signal = AbortSignal.any([session.signal, ended.signal]);
  const shown = new Map<string, string>();
  const onProgress = (): void => void (session.isTimeoutGiven || timer.refresh());
  const following = followCopies(session, admin, results, signal, onProgress);
  try {
    for (const [name, { after }] of open) {
      if (
        after?.settled === true &&
        (await admin.documents.get(after.kind, after.metadata.name, session.limits())).settled
      ) {
        open.delete(name);
      }
    }
    if (open.size === 0) {
      return;
    }
    for await (const { document, isDeleted } of admin.documents.watch({ afterVersion, signal })) {
      const name = documentName({ kind: document.kind, name: document.metadata.name });
      const text = isDeleted ? 'deleted' : statusText(document);
      const line = [text, ...document.conditions.map(({ type, message }) => `${type}: ${message}`)]
        .filter((part) => part !== '')
        .join('; ');
      if (shown.get(name) !== line && line !== '') {
        shown.set(name, line);
        await session.printer.note(`${name}: ${line}`);
        if (!isDeleted && document.remainingMs > 0) {
          await session.printer.note(
            `${name}: waiting ${formatAge(document.remainingMs)} for clients to refresh their routes (proxyThreshold)`,
          );
        }
      }
      const stalled = document.conditions.find(({ type }) => type === 'Stalled');
      if (open.has(name) && stalled !== undefined) {
        throw new RefusedError('Stalled', `${name}: ${stalled.message}`, {
          hint: document.conditions.some(({ type }) => type === 'Aborting')
            ? 'it is canceled; see "braid ctl get partitions"'
            : `see "braid ctl describe ${name.replace('/', ' ')}", then "braid ctl retry assignment ${document.metadata.name}"`,
        });
      }
      if (isDeleted || document.settled) {
        open.delete(name);
      }
      if (open.size === 0) {
        return;
      }
    }
  } catch (error) {
    if (!signal.aborted) {
      throw error;
    }
  } finally {
    clearTimeout(timer);
    ended.abort();
    await following;
  }
  if (session.signal.aborted) {
    throw new WaitEndedError(stoppedText(results, open));
  }
  const message = `${[...open.keys()].join(', ')} did not settle within ${Math.round(limitMs / 1000)} s`;
  throw new DeadlineExceededError(message, {
    hint: 'the change continues in the cluster; follow it with "braid ctl get all -w"',
  });
}

/** What has been applied stays applied; `open` is what still waits. */
function stoppedText(results: readonly DocumentResult[], open: ReadonlyMap<string, unknown>): string {
  const names = results.map(documentName).join(', ');
  const waiting = open.size === 0 ? '' : `, not settled yet: ${[...open.keys()].join(', ')}`;
  return `stopped waiting; applied ${names}${waiting}; the changes continue in the cluster, follow them with: braid ctl get all -w`;
}

function diffCommand(ctl: Command, app: App): void {
  addCommand<{ file: readonly string[] }>(ctl, app, {
    usage: 'diff',
    summary: 'Show what apply would change',
    details: 'The exit code is 0 if nothing would change and 5 if something would.',
    examples: ['braid ctl diff -f examples/part1.yaml', 'braid ctl export | braid ctl diff -f -'],
    options: [fileFlag()],
    task: () => 'compare the documents',
    run: async (session, _, options) => {
      const documents = await readDocuments(session.io, options.file);
      const results = await applied(session, documents, true);
      const changed = results.filter(({ outcome }) => outcome !== 'unchanged');
      if (session.printer.mode === 'table' || session.printer.mode === 'wide') {
        for (const result of changed) {
          const lines = lineDiff(specYaml(result.before), specYaml(result.after));
          await session.printer.text(`${documentName(result)} would be ${result.outcome}\n${lines.join('\n')}\n`);
        }
      } else {
        await session.printer.list(
          {
            ...RESULT_SHAPE,
            kind: 'DocumentDiffList',
            toObject: ({ kind, name, outcome, before, after }) => ({
              kind,
              name,
              outcome,
              before: before?.spec ?? null,
              after: after?.spec ?? null,
            }),
          },
          changed,
        );
      }
      await noteWarnings(session, results);
      return changed.length === 0 ? EXIT_DONE : EXIT_NO;
    },
  });
}

// ----------------------------------------------------------------------------------------------------------- showing

function getCommand(ctl: Command, app: App): void {
  addCommand<{ watch?: true }>(ctl, app, {
    usage: 'get [kind] [name]',
    isList: true,
    summary: 'List documents',
    details:
      'Without a kind, lists all documents that users have written. With --watch, prints every change in order until Ctrl-C or --timeout.',
    arguments: { kind: KIND_WORDS, name: 'name of one document' },
    examples: ['braid ctl get partition', 'braid ctl get assignment a1 -w -o yaml', 'braid ctl get config -o yaml'],
    isQuestion: true,
    options: [flag('-w, --watch', 'print every change')],
    task: ([kind, name]) => `get ${[kind, name].filter((word) => word !== undefined).join(' ')}`,
    run: async (session, [kindWord, name], options) => {
      const kind = kindWord === undefined ? undefined : kindOf(kindWord, true);
      const which = { kind, name };
      const admin = await session.admin();
      if (options.watch === true) {
        return watchDocuments(session, admin, which);
      }
      const { documents } = await admin.documents.list({ ...session.limits(), ...which });
      const [only] = documents;
      const isWhole = session.options.fields === undefined && !session.printer.isChoosy;
      if (name !== undefined && isWhole && only !== undefined && isMachineMode(session.printer.mode)) {
        await printDocument(session, only);
      } else {
        await session.printer.list(DOCUMENT_SHAPE, documents);
      }
      return EXIT_DONE;
    },
  });
}

function describeCommand(ctl: Command, app: App): void {
  addCommand<object>(ctl, app, {
    usage: 'describe <kind> <name>',
    summary: 'Show the details of a document',
    details:
      'Includes its conditions, its regions and the locations of their replicas. For the config, shows every setting with its value and source.',
    arguments: { kind: ONE_KIND_WORDS, name: 'name of the document' },
    examples: ['braid ctl describe partition part1', 'braid ctl describe config placement'],
    isQuestion: true,
    isWatchable: true,
    task: ([kind, name]) => `describe ${kind} ${name}`,
    run: async (session, [kindWord, name]) => {
      const admin = await session.admin();
      const document = await admin.documents.get(oneKind(kindWord as string), name as string, session.limits());
      const { keyFormat } = session.options;
      if (session.printer.mode === 'yaml') {
        await session.io.stdout.write(toPlainYaml(fullDocument(document, keyFormat)));
      } else {
        await session.printer.single(documentSingle(document, keyFormat, Date.now()));
      }
    },
  });
}

function exportCommand(ctl: Command, app: App): void {
  addCommand<object>(ctl, app, {
    usage: 'export [kind] [name]',
    summary: 'Print documents in a form that apply accepts',
    details:
      'Status and versions are omitted. Completed Assignments and documents that hold only defaults are omitted unless you name them.',
    arguments: { kind: KIND_WORDS, name: 'name of one document' },
    examples: ['braid ctl export > documents.yaml', 'braid ctl export config > settings.yaml'],
    mode: 'yaml',
    isQuestion: true,
    isExport: () => true,
    task: () => 'export the documents',
    run: async (session, [kindWord, name]) => {
      const kind = kindWord === undefined ? undefined : kindOf(kindWord, true);
      const admin = await session.admin();
      const { documents } = await admin.documents.list({ ...session.limits(), kind, name });
      const chosen = inApplyOrder(documents.filter((document) => name !== undefined || isWorthKeeping(document)));
      if (session.printer.mode === 'yaml') {
        await session.io.stdout.write(exportText(chosen));
      } else {
        await session.printer.list({ ...DOCUMENT_SHAPE, toObject: exportedDocument }, chosen);
      }
    },
  });
}

// ----------------------------------------------------------------------------------------------------------- changing

interface DeleteFlags {
  readonly yes?: true;
  readonly dryRun?: true;
  readonly detach?: true;
  readonly expectVersion?: number;
}

function deleteCommand(ctl: Command, app: App): void {
  addCommand<DeleteFlags>(ctl, app, {
    usage: 'delete <kind> <name>',
    summary: 'Delete a document',
    details:
      'No data is deleted: the region of a deleted Partition remains, without a name. A running Assignment is rolled back, or stops after a step that cannot be rolled back. A scheduler returns to its defaults, and the config returns to the values in the configuration file.',
    arguments: { kind: ONE_KIND_WORDS, name: 'name of the document' },
    examples: ['braid ctl delete assignment a1 --yes', 'braid ctl delete config placement --dry-run'],
    options: [
      flag('--yes', 'do not ask for confirmation; required without a terminal'),
      flag('--dry-run', 'show what would happen without changing anything'),
      flag('--detach', 'do not wait for a running Assignment to stop'),
      flag('--expect-version <version>', 'refuse unless the document has this version').argParser(positive),
      reasonFlag(),
    ],
    task: ([kind, name]) => `delete ${kind} ${name}`,
    run: async (session, [kindWord, nameWord], options) => {
      const kind = oneKind(kindWord as string);
      const name = nameWord as string;
      const admin = await session.admin();
      if (options.dryRun !== true && options.yes !== true) {
        await confirmByName(session, kind, name);
      }
      const { version } = await admin.documents.list(session.limits());
      const result = await admin.documents.delete(kind, name, {
        ...session.limits(),
        dryRun: options.dryRun ?? false,
        expectVersion: options.expectVersion,
      });
      await session.printer.list(RESULT_SHAPE, [result]);
      if (result.outcome === 'ending' && options.dryRun !== true && options.detach !== true) {
        await waitSettled(session, version, [result]);
      }
    },
  });
}

const EFFECT_OF_DELETE: Readonly<Record<DocumentKind, string>> = {
  Partition: 'its data is kept',
  Assignment: 'its data is kept',
  PlacementRule: 'replicas that only this rule requires are removed',
  Scheduler: 'its switch and its parameters return to their defaults',
  Config: 'every setting returns to its value in the configuration file',
  User: 'its certificates are revoked, and its data is kept',
  Revocation: 'this is refused, because a revocation is permanent',
  Stream: 'its retained changes are deleted',
};

/** Asks for the name on a terminal; refuses where nobody could answer. */
async function confirmByName(session: Session, kind: DocumentKind, name: string): Promise<void> {
  const what = `${kind} ${name}`;
  if (!session.io.isStdinTerminal) {
    throw new RefusedError('NotConfirmed', `deleting ${what} was not confirmed`, {
      hint: 'repeat the command with --yes',
    });
  }
  await session.io.stderr.write(`${what} will be deleted; ${EFFECT_OF_DELETE[kind]}. Type its name to continue: `);
  let typed = '';
  for await (const part of session.io.stdin) {
    typed += Buffer.from(part).toString('utf8');
    if (typed.includes('\n')) {
      break;
    }
  }
  if (typed.trim() !== name) {
    throw new RefusedError('NotConfirmed', `the name was not ${name}`, { hint: 'nothing was deleted' });
  }
}

function retryCommand(retry: Command, app: App): void {
  addCommand<ExpectVersionFlag>(retry, app, {
    usage: 'assignment <name>',
    summary: 'Retry an Assignment whose operators failed too often',
    arguments: { name: 'name of the Assignment' },
    examples: ['braid ctl retry assignment a1', 'braid ctl retry assignment a1 -o json'],
    options: [reasonFlag(), expectVersionFlag('the document')],
    task: ([name]) => `retry assignment ${name}`,
    run: async (session, [name], options) => {
      const admin = await session.admin();
      const limits = { ...session.limits(), ...expectedVersion(options) };
      await session.printer.list(RESULT_SHAPE, [await admin.documents.retryAssignment(name as string, limits)]);
    },
  });
}
