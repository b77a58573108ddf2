/** What readers of every format hand on: records, and why something is none. */
import { formatBytes } from '../../base/units.ts';
import { LINE_BYTES_MAX } from './limits.ts';

export type RejectCode =
  | 'LineTooLong'
  | 'RowTooComplex'
  | 'BadQuoting'
  | 'NotJson'
  | 'NotARow'
  | 'NotText'
  | 'WrongColumnCount'
  | 'NoKeyField'
  | 'EmptyKey'
  | 'KeyTooLarge'
  | 'ValueTooLarge'
  | 'DuplicateKey'
  | 'LeasedKey'
  | 'UniqueViolation'
  | 'NotIndexable'
  | 'WriteFailed'
  | 'OutcomeUnknown';

export interface Reject {
  /** Number of the line where the row starts, from 1. */
  readonly line: number;
  readonly code: RejectCode;
  readonly reason: string;
}

export type SourceRecord =
  | { readonly type: 'fields'; readonly line: number; readonly fields: readonly string[]; readonly raw: string }
  | {
      readonly type: 'object';
      readonly line: number;
      readonly object: Readonly<Record<string, unknown>>;
      /** The text of each field's value, with every digit. */
      readonly texts: ReadonlyMap<string, string>;
      readonly raw: string;
    }
  | { readonly type: 'reject'; readonly reject: Reject };

export const rejected = (
  line: number,
  code: RejectCode,
  reason: string,
): SourceRecord & { readonly type: 'reject' } => ({
  type: 'reject',
  reject: { line, code, reason },
});

export const tooLong = (line: number): SourceRecord =>
  rejected(
    line,
    'LineTooLong',
    `the line exceeds the maximum value size: it is longer than ${formatBytes(LINE_BYTES_MAX)}`,
  );

/** @param what completes "the row has" */
export const tooComplex = (line: number, what: string): SourceRecord =>
  rejected(line, 'RowTooComplex', `the row has ${what}`);
