/** `braid txn`: checks conditions and applies writes atomically, from a file or stdin. */
import { createReadStream } from 'node:fs';
import type { Command } from 'commander';
import { decodeTextFile, TextEncodingError } from '../../base/text-file.ts';
import { formatBytes } from '../../base/units.ts';
import { TRANSACTION_BYTES_MAX } from '../../meta/txn.ts';
import { type App, addCommand } from '../command.ts';
import { EXIT_DONE, EXIT_NO, type ExitCode } from '../exit-code.ts';
import { InputFileError, UsageError, messageOf } from '../failure.ts';
import { readAll } from '../io.ts';
import { TableGuard } from '../kv/table-guard.ts';
import { COMMON_MODES, isMachineMode } from '../output/mode.ts';
import type { Session } from '../session.ts';
import { formatKey, formatNumberOf, showValue } from '../text-form.ts';
import { type Executed, execute, type Result } from './execute.ts';
import { type Operation, parseScript, type Script } from './script.ts';
import type { Transaction } from '../../client/txn/transaction.ts';

/** Escapes make the input longer than what it writes. */
const INPUT_BYTES_MAX: number = 2 * TRANSACTION_BYTES_MAX;

/** The table names at most this many conditions that did not hold. */
const FAILED_LINES_SHOWN = 10;

export function txnCommand(program: Command, app: App): Command {
  return addCommand<object>(program, app, {
    usage: 'txn [file]',
    summary: 'Check conditions and apply writes to any keys atomically',
    details: [
      'The input has three parts: conditions, operations that run if all conditions hold, and operations that run otherwise.',
      'Start the parts with the lines if, then and else, or separate them with one empty line each, as for etcdctl txn.',
      'Conditions are value(KEY) = VALUE, revision(KEY) = NUMBER, exists(KEY) and absent(KEY); comparisons can also be !=, <, <=, > and >=.',
      'Operations are put KEY VALUE [--ttl DURATION], and get or del with KEY, START END or --prefix PREFIX.',
      'Put a key or value that contains spaces in double quotes. The exit code is 5 if a condition did not hold.',
    ].join(' '),
    arguments: { file: 'the file to read; without it, or with -, stdin is read' },
    examples: [
      'braid txn transfer.txt',
      String.raw`printf 'if\nabsent(user:ada)\nthen\nput user:ada Ada\nput mail:ada@example.com ada\n' | braid txn -o json`,
    ],
    modes: COMMON_MODES,
    task: ([file = '-']) => `run the transaction from ${nameOf(file)}`,
    run: async (session, [file]) => run(session, await readScript(session, file)),
  });
}

const nameOf = (file: string): string => (file === '-' ? 'stdin' : file);

async function readScript(session: Session, given: string | undefined): Promise<Script> {
  if (given === undefined && session.io.isStdinTerminal) {
    throw new UsageError(
      'no transaction was given',
      'name a file, pipe the transaction into the command, or give - and type it',
    );
  }
  const file = given ?? '-';
  const name = nameOf(file);
  const bytes = await readAll(file === '-' ? session.io.stdin : createReadStream(file), INPUT_BYTES_MAX).catch(
    (cause: unknown) => {
      session.signal.throwIfAborted();
      throw new InputFileError(`${name} cannot be read: ${messageOf(cause)}`, 'check the path', { cause });
    },
  );
  if (bytes === undefined) {
    throw new InputFileError(
      `${name} is larger than ${formatBytes(INPUT_BYTES_MAX)}`,
      'divide it into several transactions, or load the data with "braid import"',
    );
  }
  try {
    return parseScript(decodeTextFile(bytes), name, session.options.inputKeyFormat);
  } catch (cause) {
    throw cause instanceof TextEncodingError
      ? new InputFileError(`${name}:${cause.line}: ${cause.message}`, cause.hint, { cause })
      : cause;
  }
}

async function refuseTables(guard: TableGuard, operations: readonly Operation[]): Promise<void> {
  const deletions = operations.flatMap((one) => (one.type === 'del' ? one : []));
  await guard.checkKeys(
    operations.flatMap(({ type, key }) => (type === 'put' ? [key] : [])),
    'write',
  );
  await guard.checkKeys(
    deletions.flatMap(({ key, range }) => (range === undefined ? [key] : [])),
    'delete',
  );
  await guard.checkRanges(deletions.flatMap(({ range }) => range ?? []));
}

async function run(session: Session, script: Script): Promise<ExitCode> {
  // The input may have been typed, or come from a slow program.
  session.restartTimeout();
  const db = await session.db();
  await refuseTables(new TableGuard(db), [...script.success, ...script.failure]);
  const body = (tx: Transaction): Promise<Executed> => execute(tx, script);
  // A document has the field commitTs, for which even a transaction within one region must take timestamps.
  const { value, commitTs } = isMachineMode(session.options.output)
    ? await db.transaction(body, { details: true })
    : { value: await db.transaction(body), commitTs: undefined };
  session.hasChanged = value.results.some(({ type }) => type !== 'get');
  // Keys in other regions than the first are committed in the background. Watches would see them late if the process exited now.
  await db.close();
  await print(session, value, commitTs);
  return value.failedLines.length === 0 ? EXIT_DONE : EXIT_NO;
}

function print(session: Session, { failedLines, results }: Executed, commitTs: bigint | undefined): Promise<void> {
  const { keyFormat, valueFormat } = session.options;
  const documentOf = (result: Result): object => {
    const head = { operation: result.type, key: formatKey(result.key, keyFormat) };
    if (result.type !== 'get') {
      return result.type === 'del' ? { ...head, deleted: result.deleted } : head;
    }
    const entries = result.entries.map(({ key, value }) => {
      const { text, encoding } = showValue(value, valueFormat);
      return { key: formatKey(key, keyFormat), value: text, encoding };
    });
    return { ...head, entries };
  };
  const fieldsOf = (result: Result): { name: string; value: string }[] => {
    const field = (key: Uint8Array, value: string) => ({ name: `${result.type} ${formatKey(key, keyFormat)}`, value });
    if (result.type !== 'get') {
      return [field(result.key, result.type === 'put' ? 'stored' : `deleted ${formatNumberOf(result.deleted, 'key')}`)];
    }
    return result.entries.length === 0
      ? [field(result.key, '(absent)')]
      : result.entries.map(({ key, value }) => field(key, showValue(value, valueFormat).text));
  };
  const shown = `${failedLines.slice(0, FAILED_LINES_SHOWN).join(', ')}${failedLines.length > FAILED_LINES_SHOWN ? ', …' : ''}`;
  const verdict =
    failedLines.length === 0
      ? 'yes'
      : `no: ${failedLines.length === 1 ? `the condition in line ${shown} does` : `the conditions in lines ${shown} do`} not hold`;
  return session.printer.single({
    document: {
      kind: 'TransactionResult',
      succeeded: failedLines.length === 0,
      failedLines,
      commitTs: commitTs === undefined ? null : String(commitTs),
      results: results.map(documentOf),
    },
    fields: [{ name: 'succeeded', value: verdict }, ...results.flatMap(fieldsOf)],
  });
}
