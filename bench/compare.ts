/** Compares two results that `npm run bench -- --save FILE` wrote. */
import type { Command } from 'commander';
import { loadReport } from '../src/cli/bench/command.ts';
import { differences, ratiosBetween } from '../src/cli/bench/report.ts';
import { ratioShape } from '../src/cli/bench/shapes.ts';
import { note, printTable } from './report.ts';

export function define(command: Command): void {
  command.arguments('<before> <after>').action(async (beforeFile: string, afterFile: string) => {
    const before = await loadReport(beforeFile);
    const after = await loadReport(afterFile);
    for (const difference of differences(before, after)) {
      note(`not the same in both: ${difference}`);
    }
    printTable(ratioShape('before', 'after').columns, ratiosBetween(before, after));
  });
}
