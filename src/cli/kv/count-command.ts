/** `braid count`. */
import type { Command } from 'commander';
import { type App, addCommand } from '../command.ts';
import { flag } from '../common-options.ts';
import { refuseEmptyBound } from '../empty-bounds.ts';
import { DATA_MODES } from '../output/mode.ts';
import { rangeArgument } from './arguments.ts';
import { type ReadFlags, readFlags, readingDb } from './read-flags.ts';

export function countCommand(program: Command, app: App): Command {
  return addCommand<ReadFlags & { prefix?: string }>(program, app, {
    usage: 'count [start] [end]',
    summary: 'Count the keys and bytes of a range',
    details:
      'START is inclusive and END is exclusive; omit them for an unbounded range. The stores count the live entries and the length of their keys and values. The timeout applies to each page. Raw output has only the number of keys.',
    arguments: { start: 'first key', end: 'end of the range, exclusive' },
    examples: ['braid count', 'braid count --prefix user: -o raw', 'braid count a b -o json'],
    modes: DATA_MODES,
    options: [flag('--prefix <prefix>', 'count the keys with this prefix, instead of START and END'), ...readFlags()],
    task: () => 'count the range',
    run: async (session, [start, end], flags) => {
      refuseEmptyBound('--prefix', flags.prefix);
      refuseEmptyBound('END', end);
      const range = rangeArgument(session, start, end, flags.prefix);
      const { keys, bytes } = await (await readingDb(session, flags)).count(range, {
        timeoutMs: session.options.timeout,
      });
      await session.printer.single({
        document: { kind: 'CountResult', keys, bytes },
        fields: [
          { name: 'keys', value: keys },
          { name: 'bytes', value: bytes },
        ],
        raw: `${keys}\n`,
      });
    },
  });
}
