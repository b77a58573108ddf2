/** `braid incr` and `braid touch`, which change a value in place. */
import type { Command } from 'commander';
import { type App, addCommand } from '../command.ts';
import { flag, span } from '../common-options.ts';
import { EXIT_DONE } from '../exit-code.ts';
import { UsageError } from '../failure.ts';
import { COMMON_MODES, DATA_MODES } from '../output/mode.ts';
import { formatAge, formatKey, writableKey } from '../text-form.ts';
import { keyArgument } from './arguments.ts';
import { absent, mutation, ttlFlag, typed } from './key-command.ts';
import { outsideTables } from './table-guard.ts';

export function incrCommand(program: Command, app: App): Command {
  return addCommand<{ ttl?: number }>(program, app, {
    usage: 'incr <key> [amount]',
    summary: 'Add to a counter atomically and print its new value',
    details:
      'A counter is a decimal integer, and a key without a value counts as 0. After exit code 4, the amount was added once or not at all.',
    arguments: { key: 'the key', amount: 'an integer, which may be negative; 1 by default' },
    examples: ['braid incr visits', 'braid incr stock:7 -3', 'braid incr requests:ann --ttl 1m'],
    modes: DATA_MODES,
    mode: 'raw',
    options: [flag('--ttl <duration>', 'time to live of a counter that has none yet').argParser(span)],
    task: ([key]) => `increment ${typed(key)}`,
    run: async (session, [text, amount = '1'], { ttl }) => {
      if (!/^[-+]?\d+$/.test(amount) || !Number.isSafeInteger(Number(amount))) {
        throw new UsageError(
          `the amount ${JSON.stringify(amount)} is not a valid integer`,
          `give a whole number from ${Number.MIN_SAFE_INTEGER} to ${Number.MAX_SAFE_INTEGER}`,
        );
      }
      const raw = writableKey(keyArgument(session, text as string));
      const value = await (await outsideTables(await session.db(), raw)).increment(raw, Number(amount), { ttlMs: ttl });
      const key = formatKey(raw, session.options.keyFormat);
      await session.printer.single({
        document: { kind: 'IncrementResult', key, value },
        fields: [
          { name: 'key', value: key },
          { name: 'value', value },
        ],
        raw: `${value}\n`,
      });
    },
  });
}

export function touchCommand(program: Command, app: App): Command {
  return addCommand<{ ttl?: number; persist?: true }>(program, app, {
    usage: 'touch <key>',
    summary: 'Set the time to live of a key without changing its value',
    details: 'The time counts from now. The exit code is 5 if the key has no value.',
    arguments: { key: 'the key' },
    examples: ['braid touch session:9 --ttl 30m', 'braid touch session:9 --persist'],
    modes: COMMON_MODES,
    options: [ttlFlag(), flag('--persist', 'remove the time to live, so that the key never expires')],
    task: ([key]) => `touch ${typed(key)}`,
    run: async (session, [text], { ttl, persist }) => {
      if ((ttl === undefined) === (persist === undefined)) {
        throw new UsageError(
          ttl === undefined ? 'no time to live was given' : '--ttl and --persist cannot be used together',
          'give either --ttl DURATION or --persist',
        );
      }
      const raw = keyArgument(session, text as string);
      const key = formatKey(raw, session.options.keyFormat);
      if (!(await (await outsideTables(await session.db(), raw)).touch(raw, ttl ?? Infinity))) {
        return absent(session, 'TouchResult', key);
      }
      const sentence = ttl === undefined ? `${key} never expires` : `${key} expires in ${formatAge(ttl)}`;
      await mutation(
        session,
        { kind: 'TouchResult', key, found: true, expires: ttl !== undefined, ttlMs: ttl },
        sentence,
      );
      return EXIT_DONE;
    },
  });
}
