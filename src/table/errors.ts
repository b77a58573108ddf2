/** The errors of tables. Each names its index. */
import { brandClasses } from '../base/brand.ts';
import { escapeKey } from '../base/bytes.ts';
import { BraidError, InvalidArgumentError } from '../client/core/errors.ts';
import type { IndexProblem } from './reconcile.ts';

/** Shows the decoded key of a record. */
export const keyText = (key: unknown): string =>
  JSON.stringify(key, (_, part: unknown) =>
    part instanceof Uint8Array ? escapeKey(part) : typeof part === 'bigint' ? String(part) : part,
  );

/** Two records with the same key in a unique index. */
export interface Duplicate {
  readonly key: unknown;
  readonly otherKey: unknown;
}

/** Two records would have the same key in a unique index. A write that fails with it has written nothing. */
export class UniqueViolationError extends BraidError {
  declare readonly code: 'UniqueViolation';
  readonly index: string;
  /** The key of the record that was refused. */
  readonly key: unknown;
  /** The key of the record that has the index key. */
  readonly otherKey: unknown;
  /** A build lists all duplicates of the table here. */
  readonly duplicates: readonly Duplicate[];

  constructor(index: string, duplicates: readonly Duplicate[], hint: string = 'change or delete one of the records') {
    const { key, otherKey } = duplicates[0] as Duplicate;
    const more = duplicates.length > 1 ? `; the property duplicates lists all ${duplicates.length} such pairs` : '';
    super(
      'UniqueViolation',
      `the records ${keyText(key)} and ${keyText(otherKey)} cannot have the same key in the unique index "${index}"${more}`,
      { hint, details: { index, key: keyText(key), otherKey: keyText(otherKey) } },
    );
    this.index = index;
    this.key = key;
    this.otherKey = otherKey;
    this.duplicates = duplicates;
  }
}

const NOT_READY = {
  absent: 'has not been built',
  building: 'is not completely built',
  changed: 'is stored with another definition',
  dropped: 'was dropped',
};

/** The index does not cover all records, so a query could miss some, and a write could store a duplicate. */
export class IndexNotReadyError extends BraidError {
  declare readonly code: 'IndexNotReady';
  readonly index: string;

  constructor(index: string, state: keyof typeof NOT_READY) {
    super('IndexNotReady', `the index "${index}" ${NOT_READY[state]}`, {
      hint: `await table.migrate()${state === 'dropped' ? ' to build it again, or remove its declaration' : ''}`,
      details: { index, state },
    });
    this.index = index;
  }
}

/** A stored index differs from the records, or this program cannot maintain it. */
export class IndexMismatchError extends BraidError {
  declare readonly code: 'IndexMismatch';
  readonly index: string;

  constructor(index: string, problem: string, hint: string) {
    super('IndexMismatch', `the index "${index}" ${problem}`, { hint, details: { index } });
    this.index = index;
  }
}

export const entriesDiffer = (index: string): IndexMismatchError =>
  new IndexMismatchError(
    index,
    'differs from the records, because a write has bypassed the table',
    `call index('${index}').check({ repair: true }), or run braid table check --repair`,
  );

export const functionIndex = (index: string): IndexMismatchError =>
  new IndexMismatchError(
    index,
    'was stored with a key function, so a write would leave it stale',
    `declare it with fields and await table.migrate(), or call dropIndex('${index}')`,
  );

export const foreignCatalog = (): InvalidArgumentError =>
  new InvalidArgumentError("the key ['catalog'] of this view is not the catalog of a table", {
    hint: 'give the table a prefix of its own',
  });

export const otherFormat = (stored: string, given: string): InvalidArgumentError =>
  new InvalidArgumentError(`the records of the table are stored as ${stored}, not as ${given}`, {
    hint: 'to change the format, copy the records into a new table',
  });

export const cannotHold = (
  index: string,
  keys: readonly unknown[],
  problem: string,
  hint: string,
): InvalidArgumentError =>
  new InvalidArgumentError(
    `the index "${index}" cannot hold the record ${keyText(keys[0])}: ${problem}${keys.length > 1 ? `; details.keys lists all ${keys.length} such records` : ''}`,
    { hint, details: { index, keys: keys.map(keyText) } },
  );

/** Returns the error for the duplicates that a build has found or, if there are none, for its invalid records. */
export function buildFailure(index: string, problems: readonly IndexProblem[]): BraidError {
  const hint =
    'delete these records, or correct them through a table that does not declare the index, and migrate again; to change the type of a field, first call dropIndex';
  const duplicates = problems.flatMap(({ type, key, otherKey }) => (type === 'duplicate' ? [{ key, otherKey }] : []));
  const keys = problems.map(({ key }) => key);
  return duplicates.length > 0
    ? new UniqueViolationError(index, duplicates, hint)
    : cannotHold(index, keys, problems[0]?.message as string, hint);
}

brandClasses({ UniqueViolationError, IndexNotReadyError, IndexMismatchError });
