/** `braid ctl explain merge|region|store|scheduler`: what is, or is not, done, and why. */
import type { Command } from 'commander';
import { formatNumberOf } from '../../base/units.ts';
import type { AdminClient } from '../../client/admin/admin.ts';
import type { Finding, MergeCheck } from '../../client/admin/admin-wire.ts';
import { type App, addCommand } from '../command.ts';
import { flag } from '../common-options.ts';
import { EXIT_DONE, EXIT_NO } from '../exit-code.ts';
import { COMMON_MODES } from '../output/mode.ts';
import type { ListShape } from '../output/printer.ts';
import type { Session } from '../session.ts';
import { parseId } from '../text-form.ts';
import { explainCodeCommand } from './explain-code.ts';
import { refusalObject, refusalText } from './shapes.ts';
import { resolveStore } from './store-name.ts';

const shapeOf = (kind: string, head: string, passed: string): ListShape<MergeCheck & Partial<Finding>> => ({
  kind,
  columns: [
    { head, cell: (finding) => finding.name },
    { head: 'outcome', cell: (finding) => (finding.passed ? passed : 'refused') },
    { head: 'code', cell: (finding) => finding.refusal?.code ?? '' },
    { head: 'reason', cell: (finding) => finding.refusal?.message ?? finding.detail ?? '' },
    { head: 'next step', cell: (finding) => finding.refusal?.hint ?? '' },
  ],
  toObject: (finding) => ({ ...finding }),
});

function foldPassed(checks: readonly MergeCheck[]): MergeCheck[] {
  const failed = checks.filter(({ passed }) => !passed);
  const name = formatNumberOf(checks.length - failed.length, failed.length === 0 ? 'check' : 'other check');
  return [...failed, { name, passed: true, refusal: undefined }];
}

interface Subject {
  readonly word: 'region' | 'store' | 'scheduler';
  readonly argument: string;
  readonly summary: string;
  readonly details: string;
  readonly examples: readonly [string, string];
  readonly ask: (admin: AdminClient, name: string, session: Session) => Promise<readonly Finding[]>;
}

const SUBJECTS: readonly Subject[] = [
  {
    word: 'region',
    argument: 'region id',
    summary: 'Explain what each checker would do with a region, or why it does nothing',
    details: 'Covers its health, its running operator, each checker, and merges with both neighbors.',
    examples: ['braid ctl explain region 2', 'braid ctl explain region 2 -o json'],
    ask: (admin, name, session) => admin.explain({ regionId: parseId(name, 'region') }, session.limits()),
  },
  {
    word: 'store',
    argument: 'store id or name',
    summary: 'Explain what a store can receive and what blocks its removal',
    details:
      'Shows whether it accepts replicas and leaders, its limits and scores, and the regions that block its removal.',
    examples: ['braid ctl explain store 1', 'braid ctl explain store 1 -o yaml'],
    ask: async (admin, name, session) =>
      admin.explain({ storeId: await resolveStore(session, name) }, session.limits()),
  },
  {
    word: 'scheduler',
    argument: 'name of a checker or scheduler',
    summary: 'Explain whether a checker or scheduler is running and what it compares',
    details: 'Also shows its current parameters. "braid ctl scheduler list" lists the names.',
    examples: ['braid ctl explain scheduler balance-region', 'braid ctl explain scheduler merge-checker -o json'],
    ask: (admin, name, session) => admin.explain({ scheduler: name }, session.limits()),
  },
];

export function explainCommands(group: Command, app: App): void {
  addCommand<{ automatic?: true }>(group, app, {
    usage: 'merge <source> <target>',
    isList: true,
    summary: 'Show which checks keep two regions from merging',
    details:
      'The table folds the checks that passed, and -o wide lists them all. This command changes nothing. The exit code is 5 if the merge would be refused.',
    arguments: { source: 'id of the region that would be absorbed', target: 'id of the region that would absorb it' },
    examples: ['braid ctl explain merge 4 2', 'braid ctl explain merge 4 2 --automatic -o json'],
    modes: COMMON_MODES,
    isQuestion: true,
    options: [flag('--automatic', 'include the checks that apply only to automatic merges')],
    task: ([source, target]) => `explain the merge of ${source} into ${target}`,
    run: async (session, [sourceText, targetText], options) => {
      const merge = {
        source: parseId(sourceText as string, 'region'),
        target: parseId(targetText as string, 'region'),
      };
      const admin = await session.admin();
      const { allowed, checks, steps, lastRefusal } = await admin.explainMerge(merge, {
        ...session.limits(),
        automatic: options.automatic ?? false,
      });
      await session.printer.list(
        shapeOf('MergeExplanation', 'check', 'passed'),
        session.printer.mode === 'table' && !session.printer.isChoosy ? foldPassed(checks) : checks,
        { ...merge, allowed, steps, lastRefusal: lastRefusal === undefined ? null : refusalObject(lastRefusal) },
      );
      await session.printer.note(
        allowed
          ? `region ${merge.source} can be merged into ${merge.target}`
          : `region ${merge.source} cannot be merged into ${merge.target}`,
      );
      if (lastRefusal !== undefined) {
        await session.printer.note(`latest attempt: ${refusalText(lastRefusal)}; ${lastRefusal.hint}`);
      }
      return allowed ? EXIT_DONE : EXIT_NO;
    },
  });
  for (const { word, argument, summary, details, examples, ask } of SUBJECTS) {
    addCommand<object>(group, app, {
      usage: `${word} <${word}>`,
      isList: true,
      summary,
      details: `${details} This command changes nothing. The exit code is 5 if a check fails.`,
      arguments: { [word]: argument },
      examples,
      modes: COMMON_MODES,
      isQuestion: true,
      task: ([name]) => `explain ${word} ${name}`,
      run: async (session, [name]) => {
        const admin = await session.admin();
        const findings = await ask(admin, name as string, session);
        const isFine = findings.every((finding) => finding.passed);
        await session.printer.list(shapeOf('FindingList', 'what', 'ok'), findings, { [word]: name, allowed: isFine });
        return isFine ? EXIT_DONE : EXIT_NO;
      },
    });
  }
  explainCodeCommand(group, app);
}
