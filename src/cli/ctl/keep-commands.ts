/** `braid ctl region keep|kept|release`: key ranges whose boundaries no merge removes. */
import type { Command } from 'commander';
import { isoTime } from '../../base/iso-time.ts';
import type { KeptRange } from '../../client/admin/admin-wire.ts';
import { type App, addCommand } from '../command.ts';
import { flag, reasonFlag, span } from '../common-options.ts';
import { allowEmptyFlag, type BoundFlags } from '../empty-bounds.ts';
import { UsageError } from '../failure.ts';
import { rangeOfFlags } from '../kv/arguments.ts';
import { COMMON_MODES } from '../output/mode.ts';
import type { ListShape } from '../output/printer.ts';
import { rangeColumns } from '../output/table.ts';
import { type KeyFormat, boundsObject } from '../text-form.ts';

const keptShape = (format: KeyFormat): ListShape<KeptRange> => ({
  kind: 'KeptRangeList',
  columns: [
    { head: 'name', cell: ({ name }) => name },
    ...rangeColumns(format, ({ range }: KeptRange) => range),
    { head: 'until', cell: ({ untilUnixMs }) => isoTime(untilUnixMs) },
    { head: 'actor', cell: ({ actor }) => actor },
    { head: 'reason', cell: ({ reason }) => reason },
  ],
  toObject: ({ name, range, untilUnixMs, actor, reason }) => ({
    name,
    ...boundsObject(range, format),
    until: isoTime(untilUnixMs),
    actor,
    reason,
  }),
});

export function regionKeepCommands(region: Command, app: App): void {
  addCommand<BoundFlags & { readonly for?: number }>(region, app, {
    usage: 'keep <name>',
    summary: 'Keep the region boundaries of a key range for a time',
    details:
      'No merge removes a boundary inside the range or at its ends, except for a Partition. Splits, repairs and balancing continue. Use the same name again to replace the range and its end time.',
    arguments: { name: 'a name of your choice for the kept range' },
    examples: [
      'braid ctl region keep sale --prefix orders/ --for 12h --reason "split ahead of the sale"',
      'braid ctl region keep migration --start a --end m --for 2d',
    ],
    modes: COMMON_MODES,
    options: [
      flag('--prefix <prefix>', 'keep the boundaries of the keys with this prefix'),
      flag('--start <key>', 'keep the boundaries from this key on'),
      flag('--end <key>', 'keep the boundaries up to this key'),
      flag('--for <time>', 'how long to keep them, at most 366 days; required').argParser(span),
      allowEmptyFlag(),
      reasonFlag(),
    ],
    task: ([name]) => `keep the range ${name}`,
    run: async (session, [name], flags) => {
      if (flags.for === undefined || (flags.prefix ?? flags.start ?? flags.end) === undefined) {
        throw new UsageError('a key range and a time are required', 'give --for, and --prefix, --start or --end');
      }
      const range = rangeOfFlags(session, flags);
      const admin = await session.admin();
      const kept = await admin.keepRange(name as string, range, { ...session.limits(), forMs: flags.for });
      await session.printer.list(keptShape(session.options.keyFormat), [kept]);
    },
  });
  addCommand<object>(region, app, {
    usage: 'kept',
    summary: 'List the key ranges whose boundaries are kept',
    details: 'The list includes the ranges that a running import or restore has split ahead.',
    examples: ['braid ctl region kept', 'braid ctl region kept -o json'],
    modes: COMMON_MODES,
    isList: true,
    isWatchable: true,
    task: () => 'list kept ranges',
    run: async (session) => {
      const admin = await session.admin();
      await session.printer.list(keptShape(session.options.keyFormat), await admin.keptRanges(session.limits()));
    },
  });
  addCommand<object>(region, app, {
    usage: 'release <name>',
    summary: 'Release a kept range before its end time',
    details: 'Prints the ranges that are still kept. They are not changed, even if they overlap the released one.',
    arguments: { name: 'the name of the kept range' },
    examples: ['braid ctl region release sale', 'braid ctl region release migration --reason finished'],
    modes: COMMON_MODES,
    options: [reasonFlag()],
    task: ([name]) => `release the range ${name}`,
    run: async (session, [name]) => {
      const admin = await session.admin();
      if (!(await admin.releaseRange(name as string, session.limits()))) {
        await session.printer.note(`nothing to do: no range is kept as ${name}`);
      }
      await session.printer.list(keptShape(session.options.keyFormat), await admin.keptRanges(session.limits()));
    },
  });
}
