/** What readers of every format hand on: records, and why something is none. */
import { formatBytes } from '../../base/units.ts';
import { LINE_BYTES_MAX } from './limits.ts';

export type RejectCode =
  | 'NotUtf8'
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

const BAD_LINE: Readonly<Record<'not-utf8' | 'too-long', { code: RejectCode; reason: string }>> = {
  'not-utf8': { code: 'NotUtf8', reason: 'the line is not UTF-8 text' },
  'too-long': {
    code: 'LineTooLong',
    reason: `the line exceeds the maximum value size: it is longer than ${formatBytes(LINE_BYTES_MAX)}`,
  },
};

export const badLine = (line: number, problem: 'not-utf8' | 'too-long'): SourceRecord => ({
  type: 'reject',
  reject: { line, ...BAD_LINE[problem] },
});

/** @param what completes "the row has" */
export const tooComplex = (line: number, what: string): SourceRecord => ({
  type: 'reject',
  reject: { line, code: 'RowTooComplex', reason: `the row has ${what}` },
});

/** The first or last line of text that was copied out of a chat or a README together with its code fence. */
export const isFence = (text: string): boolean => /^\s*(?:```|~~~)\s*(?:\w+\s*)?$/.test(text);
