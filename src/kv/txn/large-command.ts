/**
 * Divides a command with very many keys, so that other writes of its region can pass between the parts. A client could have sent the parts
 * itself. After a failure it rolls back all keys of its request, so the locks of earlier parts do no harm. Commands that decide a
 * transaction are not divided here: `region/write/large-commit.ts` begins those with their primary.
 */
import { toLatin1 } from '../../base/bytes.ts';
import type { TxnCommand, TxnResult } from '../../codec/txn-command.ts';
import { PART_KEYS, UNDIVIDED_KEYS_MAX } from '../../region/write/large-commit.ts';
import type { MeteredEngine } from '../../storage/metered-engine.ts';

type Turns = Pick<MeteredEngine, 'nextTurn'>;

const slicesOf = <T>(items: readonly T[]): T[][] =>
  items.length <= UNDIVIDED_KEYS_MAX
    ? []
    : Array.from({ length: Math.ceil(items.length / PART_KEYS) }, (_, i) =>
        items.slice(i * PART_KEYS, (i + 1) * PART_KEYS),
      );

/** Returns no parts for a command that runs as a whole. */
function partsOf(command: TxnCommand): TxnCommand[] {
  if (command.type === 'prewrite' && !command.isOnePhase && !command.isAsync) {
    return slicesOf(command.mutations).map((mutations) => ({ ...command, mutations }));
  }
  if (command.type === 'pessimistic-lock') {
    const absent = new Set(command.absentKeys.map(toLatin1));
    return slicesOf(command.keys).map((keys) => ({
      ...command,
      keys,
      absentKeys: keys.filter((key) => absent.has(toLatin1(key))),
    }));
  }
  return command.type === 'pessimistic-rollback' || command.type === 'check-secondaries'
    ? slicesOf(command.keys).map((keys) => ({ ...command, keys }))
    : [];
}

async function runAll(
  engine: Turns,
  parts: readonly TxnCommand[],
  run: (part: TxnCommand) => Promise<TxnResult>,
): Promise<TxnResult> {
  let whole: TxnResult | undefined;
  for (const part of parts) {
    await engine.nextTurn();
    const result = await run(part);
    // One secondary without a lock decides the whole check.
    if (result.type === 'failed' || (result.type === 'secondaries' && result.locks.length === 0)) {
      return result;
    }
    if (whole?.type === 'acquired' && result.type === 'acquired') {
      whole = { ...result, keys: whole.keys.concat(result.keys) };
    } else if (whole?.type === 'secondaries' && result.type === 'secondaries') {
      whole = { ...result, locks: whole.locks.concat(result.locks) };
    } else {
      whole = result;
    }
  }
  return whole as TxnResult;
}

export function runInParts(
  engine: Turns,
  command: TxnCommand,
  run: (part: TxnCommand) => Promise<TxnResult>,
): Promise<TxnResult> {
  const parts = partsOf(command);
  return parts.length === 0 ? run(command) : runAll(engine, parts, run);
}
