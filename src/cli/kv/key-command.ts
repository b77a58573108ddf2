/** The flags and the output that the commands for one key share. */
import type { Option } from 'commander';
import { flag, revision } from '../common-options.ts';
import { isMachineMode } from '../output/mode.ts';
import type { Session } from '../session.ts';

export const revisionFlag = (): Option =>
  flag('--if-revision <number>', 'only if the value has this revision; exit code 5 otherwise').argParser(revision);

export const emptyKeyFlag = (): Option =>
  flag('--empty-key', 'allow the empty key, under which an older version may have stored an entry');

/** Returns a key as it was typed, visible also when it is empty. */
export const typed = (key: string | undefined): string => (key === undefined || key === '' ? '""' : key);

/** Prints the result of a change: a document for programs, or sentences on stderr, because they are not data. */
export async function mutation(
  session: Session,
  document: { readonly kind: string; readonly [field: string]: unknown },
  sentences: readonly string[],
): Promise<void> {
  if (!isMachineMode(session.printer.mode)) {
    for (const sentence of sentences) {
      await session.printer.note(sentence);
    }
    return;
  }
  await session.printer.single({ document, fields: [] });
}
