/** The flags and the output that the commands for one key share. */
import type { Option } from 'commander';
import { flag, revision, span } from '../common-options.ts';
import { EXIT_NO, type ExitCode } from '../exit-code.ts';
import type { Document } from '../output/document.ts';
import { isMachineMode } from '../output/mode.ts';
import type { Session } from '../session.ts';

export const revisionFlag = (): Option =>
  flag('--if-revision <number>', 'only if the value has this revision; exit code 5 otherwise').argParser(revision);

export const ttlFlag = (): Option =>
  flag('--ttl <duration>', 'time to live, for example 90s, 12h, 30d or 2y').argParser(span);

export const emptyKeyFlag = (): Option =>
  flag('--empty-key', 'allow the empty key, under which an older version may have stored an entry');

/** Returns a key as it was typed, visible also when it is empty. */
export const typed = (key: string | undefined): string => (key === undefined || key === '' ? '""' : key);

/** Prints the result of a change: a document for programs, or a sentence on stderr, because that is not data. */
export const mutation = (session: Session, document: Document, sentence: string): Promise<void> =>
  isMachineMode(session.printer.mode)
    ? session.printer.single({ document, fields: [] })
    : session.printer.note(sentence);

/** Reports that the key has no value, with a remark on stderr and a document for programs. */
export async function absent(session: Session, kind: string, keyText: string): Promise<ExitCode> {
  await session.printer.note(`absent: ${keyText} has no value`);
  if (isMachineMode(session.printer.mode)) {
    await session.printer.single({ document: { kind, key: keyText, found: false }, fields: [] });
  }
  return EXIT_NO;
}
