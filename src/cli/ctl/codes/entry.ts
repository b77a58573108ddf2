/** One word that the program prints, and what to do about it. The tables of this folder are data; each owns its words. */

/** Who says the word. The same word of two speakers may mean two things. */
export type CodeSource =
  | 'command'
  | 'region'
  | 'placement service'
  | 'operator'
  | 'store'
  | 'ctl status'
  | 'ctl check'
  | 'ctl describe'
  | 'import'
  | 'offline'
  | 'TLS'
  | 'exit code';

/** What became of a change that ended with it. */
export type CodeOutcome = 'not made' | 'unknown' | 'see the message' | 'none asked for';

export interface CodeEntry {
  readonly code: string;
  readonly source: CodeSource;
  readonly meaning: string;
  readonly outcome: CodeOutcome;
  readonly next: string;
}

/** Outcome is that of the table unless it is named. */
export type CodeRow = readonly [code: string, meaning: string, next: string, outcome?: CodeOutcome];

/** One fact with three words: of the placement service, of the source's store, and of the target's. */
export const NO_COMMON_BORDER = 'The regions are not adjacent.';

export const entriesOf = (source: CodeSource, usual: CodeOutcome, rows: readonly CodeRow[]): readonly CodeEntry[] =>
  rows.map(([code, meaning, next, outcome = usual]) => ({ code, source, meaning, outcome, next }));
