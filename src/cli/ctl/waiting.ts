/** Connects the waits of the admin client to a command: its `--timeout`, Ctrl-C, and the progress on stderr. */
import type { CallOptions } from '../../client/core/options.ts';
import { WaitEndedError } from '../ending.ts';
import type { Session } from '../session.ts';

/**
 * Runs a wait. Without an explicit `--timeout`, the wait keeps its own default, because the default of commands is too short for it.
 * @param interrupted what to print after Ctrl-C
 */
export async function runWait<T>(
  session: Session,
  interrupted: string,
  wait: (limits: CallOptions) => Promise<T>,
): Promise<T> {
  try {
    return await wait(session.isTimeoutGiven ? session.limits() : { signal: session.signal });
  } catch (error) {
    throw session.signal.aborted ? new WaitEndedError(interrupted) : error;
  }
}

/** Returns a function that prints a line of progress unless it is unchanged. With `redraws`, it replaces the last line on a terminal. */
export function progressPrinter(
  session: Session,
  { redraws = false }: { readonly redraws?: boolean } = {},
): (line: string) => Promise<void> {
  const { stderr } = session.io;
  let shown: string | undefined;
  return async (line) => {
    if (line !== shown) {
      const cursorUp = shown === undefined ? '' : '\u001B[1A';
      shown = line;
      await session.printer.note(
        redraws && stderr.isTerminal ? `${cursorUp}\u001B[2K${line.substring(0, stderr.columns - 1)}` : line,
      );
    }
  };
}
