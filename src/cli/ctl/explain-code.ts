/** `braid ctl explain code`: what a printed word means, who says it, and what to do next. */
import type { Command } from 'commander';
import { closestName } from '../../client/core/options.ts';
import { type App, addCommand } from '../command.ts';
import { UsageError } from '../failure.ts';
import type { ListShape } from '../output/printer.ts';
import { ALL_CODES, type CodeEntry, explanationsOf } from './codes/index.ts';

const NEAR_MAX = 5;

const CODE_SHAPE: ListShape<CodeEntry> = {
  kind: 'ErrorCodeList',
  columns: [
    { head: 'code', cell: (entry) => entry.code },
    { head: 'said by', cell: (entry) => entry.source },
    { head: 'meaning', cell: (entry) => entry.meaning },
    { head: 'a change was', cell: (entry) => (entry.outcome === 'none asked for' ? '' : entry.outcome) },
    { head: 'next step', cell: (entry) => entry.next },
  ],
  toObject: (entry) => ({ ...entry }),
  name: (entry) => entry.code,
};

/** Codes that contain what was typed, else the one that is closest to it. */
function nearCodes(text: string): readonly string[] {
  const names = [...new Set(ALL_CODES.map((entry) => entry.code))];
  const containing = text.length < 3 ? [] : names.filter((name) => name.toLowerCase().includes(text.toLowerCase()));
  const closest = closestName(text, names);
  return containing.length > 0 ? containing.slice(0, NEAR_MAX) : closest === undefined ? [] : [closest];
}

export function explainCodeCommand(group: Command, app: App): void {
  addCommand<object>(group, app, {
    usage: 'code [code]',
    isList: true,
    summary: 'Explain a code and what to do about it',
    details:
      'Covers every code that braid prints: errors, refusals, operator results, findings, rejected import rows ' +
      'and exit codes. Without an argument, lists all codes. A code that several components use has one row ' +
      'for each.',
    arguments: { code: 'the code in parentheses in an error, a code in a table, or an exit code' },
    examples: ['braid ctl explain code UndeterminedResult', 'braid ctl explain code -o json'],
    isQuestion: true,
    task: ([code]) => (code === undefined ? 'list codes' : `explain the code ${code}`),
    run: async (session, [code]) => {
      const found = code === undefined ? ALL_CODES : explanationsOf(code);
      if (found.length === 0) {
        const near = nearCodes(code as string);
        throw new UsageError(
          `there is no error code ${JSON.stringify(code)}`,
          near.length === 0 ? 'list them with "braid ctl explain code"' : `did you mean ${near.join(' or ')}?`,
        );
      }
      await session.printer.list(CODE_SHAPE, found);
    },
  });
}
