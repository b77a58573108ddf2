/** Compares the indexes of tables with their records. */
import type { CheckResult, IndexDescription } from '../../table/index.ts';
import { EXIT_DONE, EXIT_NO, type ExitCode } from '../exit-code.ts';
import { UsageError } from '../failure.ts';
import { ProgressLine } from '../output/progress.ts';
import { section, sectionIfAny } from '../output/printer.ts';
import type { Column } from '../output/table.ts';
import type { Session } from '../session.ts';
import type { StoredTable } from './stored-table.ts';

export interface CheckFlags {
  readonly index?: string;
  readonly repair?: true;
}

const REPAIRABLE = ['missing', 'stray', 'expiry'] as const;
const TYPES = [...REPAIRABLE, 'duplicate', 'invalid'] as const;

type Problem = Readonly<Record<'table' | 'index' | 'type' | 'key' | 'detail', string>>;

interface Checked extends Partial<Omit<CheckResult, 'problems'>> {
  readonly table: string;
  readonly index: string;
  readonly result: 'ok' | 'repaired' | 'problems' | 'building' | 'needs-migration';
}

/** An index with a key function can be neither queried nor checked. */
export const stateOf = ({ state, fields }: IndexDescription): 'ready' | 'building' | 'needs-migration' =>
  fields === undefined ? 'needs-migration' : state;

const columnsOf = <R>(heads: readonly (keyof R & string)[]): Column<R>[] =>
  heads.map((head) => ({ head, cell: (row) => (row[head] as string | number | undefined) ?? '' }));

export async function checkTables(
  session: Session,
  tables: readonly StoredTable[],
  { index: wanted, repair }: CheckFlags,
): Promise<ExitCode> {
  const work = tables.flatMap((table) =>
    (wanted === undefined ? (table.description?.indexes ?? []) : table.versionsOf(wanted)).map(
      (index) => [table, index] as const,
    ),
  );
  if (tables[0] === undefined) {
    throw new UsageError('no table matches the pattern', '"braid table list" finds tables');
  }
  if (wanted !== undefined && work.length === 0) {
    throw tables[0].noSuchIndex(wanted);
  }
  const [indexes, problems]: [Checked[], Problem[]] = [[], []];
  const progress = new ProgressLine(session.io.stderr, session.options.quiet);
  for (const [done, [table, index]] of work.entries()) {
    const [names, state] = [{ table: table.name, index: index.slot }, stateOf(index)];
    if (state !== 'ready') {
      indexes.push({ ...names, result: state });
      continue;
    }
    await progress.update(() => ({ done, total: work.length, unit: 'indexes', count: done, remark: '' }));
    session.hasChanged ||= repair === true;
    const checking = table.index(index, 'nearest').check({ repair });
    const { problems: first, schema: _, ...counts } = await checking.finally(() => progress.clear());
    const found = TYPES.filter((type) => counts[type] > 0);
    const isRepaired = repair === true && found.every((type) => REPAIRABLE.some((one) => one === type));
    indexes.push({ ...names, result: found.length === 0 ? 'ok' : isRepaired ? 'repaired' : 'problems', ...counts });
    for (const { type, key, otherKey, message = '' } of first.filter((problem) => problem.type !== 'schema')) {
      const detail = otherKey === undefined ? message : `${table.keyText(otherKey)} has the same index key`;
      problems.push({ ...names, type, key: table.keyText(key), detail });
    }
  }
  const isHealthy = indexes.every(({ result }) => result === 'ok' || result === 'repaired');
  await session.printer.single({
    document: { kind: 'TableCheck', healthy: isHealthy, indexes, problems },
    fields: [
      { name: 'tables', value: tables.length },
      { name: 'healthy', value: isHealthy ? 'yes' : 'no' },
    ],
    sections: [
      section('Indexes', columnsOf<Checked>(['table', 'index', 'result', ...TYPES]), indexes),
      sectionIfAny(
        'Problems, at most 100 for each index',
        columnsOf<Problem>(['table', 'index', 'type', 'key', 'detail']),
        problems,
      ),
    ],
  });
  return isHealthy ? EXIT_DONE : EXIT_NO;
}
