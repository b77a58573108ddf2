/** Registers the data commands, and defines get, put, cas and ttl. */
import type { Command } from 'commander';
import { utf8 } from '../../base/bytes.ts';
import type { Braid } from '../../client/kv/kv.ts';
import type { CompareAndSwapResult } from '../../client/kv/kv-types.ts';
import { type App, addCommand } from '../command.ts';
import { flag } from '../common-options.ts';
import { EXIT_DONE, EXIT_NO } from '../exit-code.ts';
import { UsageError } from '../failure.ts';
import { COMMON_MODES, DATA_MODES } from '../output/mode.ts';
import type { Session } from '../session.ts';
import { formatAge, formatKey, showValue, writableKey } from '../text-form.ts';
import { EMPTY_KEY_RANGE, keyArgument, storedKeyArgument, valueArgument } from './arguments.ts';
import { absent, emptyKeyFlag, mutation, revisionFlag, ttlFlag, typed } from './key-command.ts';
import { delCommand } from './del-command.ts';
import { type EntryDetails, detailsFlag, detailsOf } from './details.ts';
import { incrCommand, touchCommand } from './adjust-commands.ts';
import { lockCommand } from './lock-command.ts';
import { scanCommand } from './scan-command.ts';
import { outsideTables } from './table-guard.ts';
import { watchCommand } from './watch-command.ts';
import { txnCommand } from '../txn/command.ts';
import { countCommand } from './count-command.ts';
import { type ReadFlags, readFlags, readingDb } from './read-flags.ts';

export function registerKvCommands(program: Command, app: App): void {
  getCommand(program, app);
  putCommand(program, app);
  delCommand(program, app);
  casCommand(program, app);
  txnCommand(program, app);
  scanCommand(program, app);
  countCommand(program, app);
  watchCommand(program, app);
  ttlCommand(program, app);
  touchCommand(program, app);
  incrCommand(program, app);
  lockCommand(program, app);
}

/** A value on stdout as it is; on a terminal the prompt must not follow it in the same line. */
function rawValue(session: Session, value: Uint8Array): Uint8Array {
  return session.io.stdout.isTerminal && value.at(-1) !== 0x0a ? Buffer.concat([value, utf8('\n')]) : value;
}

function getCommand(program: Command, app: App): Command {
  return addCommand<ReadFlags & { details?: true; emptyKey?: true }>(program, app, {
    usage: 'get <key>',
    summary: 'Print the value of a key',
    details:
      'The read is linearizable, except with --read nearest. The value is printed as raw bytes unless -o selects another format. The exit code is 5 if the key has no value.',
    arguments: { key: 'the key, as escaped text unless --key-format selects another format' },
    examples: ['braid get user:1', String.raw`braid get 'id\x00\x01' -o json`, 'braid get user:1 --details -o table'],
    modes: DATA_MODES,
    mode: 'raw',
    options: [detailsFlag(), emptyKeyFlag(), ...readFlags()],
    task: ([key]) => `get ${typed(key)}`,
    run: async (session, [text], options) => {
      const key = storedKeyArgument(session, text as string, options.emptyKey ?? false);
      const { value, details } = await readEntry(await readingDb(session, options), key, options.details ?? false);
      const keyText = formatKey(key, session.options.keyFormat);
      if (value === undefined) {
        return absent(session, 'Value', keyText);
      }
      const shown = showValue(value, session.options.valueFormat);
      await session.printer.single({
        document: {
          kind: 'Value',
          key: keyText,
          found: true,
          value: shown.text,
          encoding: shown.encoding,
          sizeBytes: value.length,
          ...details,
        },
        fields: [
          { name: 'key', value: keyText },
          { name: 'value', value: shown.text },
          { name: 'revision', value: details && (details.revision ?? '(none)') },
          { name: 'expires', value: details && (details.expireAt ?? 'never') },
          { name: 'encoding', value: shown.encoding, isWide: true },
          { name: 'size', value: value.length, isWide: true },
        ],
        raw: rawValue(session, value),
      });
      return EXIT_DONE;
    },
  });
}

interface FoundEntry {
  readonly value: Uint8Array | undefined;
  readonly details: EntryDetails | undefined;
}

async function readEntry(db: Braid, key: Uint8Array, hasDetails: boolean): Promise<FoundEntry> {
  if (hasDetails) {
    const found =
      key.length === 0
        ? (await db.scan(EMPTY_KEY_RANGE, { details: true }).toArray())[0]
        : await db.get(key, { details: true });
    return { value: found?.value, details: found === undefined ? undefined : detailsOf(found) };
  }
  const value = key.length === 0 ? (await db.scan(EMPTY_KEY_RANGE).toArray())[0]?.value : await db.get(key);
  return { value, details: undefined };
}

function putCommand(program: Command, app: App): Command {
  return addCommand<{ ttl?: number; ifAbsent?: true }>(program, app, {
    usage: 'put <key> <value>',
    summary: 'Store a value under a key',
    details: 'The command returns after a majority of the replicas have written the value to disk.',
    arguments: { key: 'the key', value: 'the value as text, or - to read it from stdin' },
    examples: ['braid put user:1 Ada', 'braid put image:7 - < seven.png', 'braid put session:9 open --ttl 30m'],
    modes: COMMON_MODES,
    options: [ttlFlag(), flag('--if-absent', 'only if the key has no value; exit code 5 otherwise')],
    task: ([key]) => `put ${typed(key)}`,
    run: async (session, [text, valueText], options) => {
      const key = writableKey(keyArgument(session, text as string));
      const value = await valueArgument(session, key, valueText as string);
      const db = await outsideTables(await session.db(), key);
      const { written } = await db.put(key, value, { ttlMs: options.ttl, ifAbsent: options.ifAbsent ?? false });
      const keyText = formatKey(key, session.options.keyFormat);
      const sentence = written ? `stored ${keyText}` : `not stored: ${keyText} already has a value`;
      await mutation(session, { kind: 'PutResult', key: keyText, written, sizeBytes: value.length }, sentence);
      return written ? EXIT_DONE : EXIT_NO;
    },
  });
}

interface CasFlags {
  readonly expect?: string;
  readonly absent?: true;
  readonly ifRevision?: bigint;
  readonly ttl?: number;
}

function casCommand(program: Command, app: App): Command {
  return addCommand<CasFlags>(program, app, {
    usage: 'cas <key> <new>',
    summary: 'Replace a value if it matches the expected one (compare-and-swap)',
    details:
      'The comparison and the write are atomic. If the comparison fails, the command prints the current value and exits with code 5.',
    arguments: { key: 'the key', new: 'the new value, or - to read it from stdin' },
    examples: ['braid cas counter --expect 41 42', 'braid cas lock:report --absent worker-3 --ttl 30s'],
    modes: COMMON_MODES,
    options: [
      flag('--expect <value>', 'the expected current value'),
      flag('--absent', 'expect the key to have no value'),
      revisionFlag(),
      ttlFlag(),
    ],
    task: ([key]) => `compare and swap ${typed(key)}`,
    run: async (session, [text, next], options) => {
      const given = [options.expect, options.absent, options.ifRevision].filter((one) => one !== undefined);
      if (given.length !== 1) {
        throw new UsageError(
          given.length === 0
            ? 'no condition was given'
            : '--expect, --absent and --if-revision cannot be used together',
          'give one of --expect VALUE, --absent and --if-revision NUMBER',
        );
      }
      const key = writableKey(keyArgument(session, text as string));
      const value = await valueArgument(session, key, next as string);
      const db = await outsideTables(await session.db(), key);
      const { ifRevision, ttl: ttlMs } = options;
      const expected = options.expect === undefined ? undefined : utf8(options.expect);
      const result: CompareAndSwapResult<Uint8Array> & { readonly revision?: bigint | undefined } =
        ifRevision === undefined
          ? await db.compareAndSwap(key, { expected, value, ttlMs })
          : await db.compareAndSwap(key, { ifRevision, value, ttlMs });
      const { swapped, previous } = result;
      const keyText = formatKey(key, session.options.keyFormat);
      const shown = previous === undefined ? undefined : showValue(previous, session.options.valueFormat);
      await session.printer.single({
        document: {
          kind: 'CompareAndSwapResult',
          key: keyText,
          swapped,
          ...(shown === undefined ? { previous: null } : { previous: shown.text, previousEncoding: shown.encoding }),
          revision: result.revision?.toString(),
        },
        fields: [
          { name: 'key', value: keyText },
          { name: 'swapped', value: swapped ? 'yes' : 'no' },
          { name: 'previous', value: shown === undefined ? '(absent)' : shown.text },
          { name: 'revision', value: result.revision?.toString() },
        ],
      });
      return swapped ? EXIT_DONE : EXIT_NO;
    },
  });
}

function ttlCommand(program: Command, app: App): Command {
  return addCommand<ReadFlags>(program, app, {
    usage: 'ttl <key>',
    summary: 'Print the remaining time to live of a key',
    details: 'The exit code is 5 if the key has no value.',
    arguments: { key: 'the key' },
    examples: ['braid ttl session:9', 'braid ttl session:9 -o json'],
    modes: DATA_MODES,
    options: readFlags(),
    task: ([key]) => `read the time to live of ${typed(key)}`,
    run: async (session, [text], options) => {
      const key = keyArgument(session, text as string);
      const keyText = formatKey(key, session.options.keyFormat);
      const ttlMs = await (await readingDb(session, options)).ttl(key);
      if (ttlMs === undefined) {
        return absent(session, 'TimeToLive', keyText);
      }
      const isEndless = ttlMs === Infinity;
      await session.printer.single({
        document: {
          kind: 'TimeToLive',
          key: keyText,
          found: true,
          expires: !isEndless,
          ttlMs: isEndless ? undefined : ttlMs,
        },
        fields: [
          { name: 'key', value: keyText },
          { name: 'ttl', value: isEndless ? 'never expires' : formatAge(ttlMs) },
        ],
        raw: `${isEndless ? '+inf' : ttlMs}\n`,
      });
      return EXIT_DONE;
    },
  });
}
