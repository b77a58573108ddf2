/** The errors of tables. Each names its index. */
import { brandClasses } from '../base/brand.ts';
import { escapeKey } from '../base/bytes.ts';
import { BraidError } from '../client/core/errors.ts';

/** Shows the decoded key of a record. */
export const keyText = (key: unknown): string =>
  JSON.stringify(key, (_, part: unknown) =>
    part instanceof Uint8Array ? escapeKey(part) : typeof part === 'bigint' ? String(part) : part,
  );

/** Two records would have the same key in a unique index. The call has written nothing. */
export class UniqueViolationError extends BraidError {
  declare readonly code: 'UniqueViolation';
  readonly index: string;
  /** The key of the record that was refused. */
  readonly key: unknown;
  /** The key of the record that has the index key. */
  readonly otherKey: unknown;

  constructor(index: string, key: unknown, otherKey: unknown) {
    super(
      'UniqueViolation',
      `the records ${keyText(key)} and ${keyText(otherKey)} cannot have the same key in the unique index "${index}"`,
      {
        hint: 'change or delete one of the records',
        details: { index, key: keyText(key), otherKey: keyText(otherKey) },
      },
    );
    this.index = index;
    this.key = key;
    this.otherKey = otherKey;
  }
}

/** The index does not cover all records, so a query could miss some. */
export class IndexNotReadyError extends BraidError {
  declare readonly code: 'IndexNotReady';
  readonly index: string;

  constructor(index: string, state: 'absent' | 'building' | 'dropped') {
    const text = { absent: 'has not been built', building: 'is not completely built', dropped: 'was dropped' }[state];
    super('IndexNotReady', `the index "${index}" ${text}`, {
      hint: state === 'dropped' ? 'declare the index under a new name' : `call index('${index}').build(), and await it`,
      details: { index, state },
    });
    this.index = index;
  }
}

/** A stored index differs from what this program declares. */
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
    'has other entries than its function returns',
    `give a changed index a new name; after writes that bypassed the table, call index('${index}').check({ repair: true })`,
  );

brandClasses({ UniqueViolationError, IndexNotReadyError, IndexMismatchError });
