/** How a command ends that threw: what is said on stderr, and the exit code. */
import { AppError } from '../base/app-error.ts';
import { type ExitCode, EXIT_DONE, EXIT_INTERRUPTED, exitCodeOf } from './exit-code.ts';
import { formatFailure } from './failure.ts';
import { type CliIo, ReaderGoneError } from './io.ts';

/** Ctrl-C ended the waiting for a change that has been made. That is no failure, and the message says what goes on. */
export class WaitEndedError extends Error {
  constructor(message: string) {
    super(message);
    this.name = 'WaitEndedError';
  }
}

/** @param task completes "cannot …" */
export async function endOf(io: CliIo, task: string, error: unknown, isDebug: boolean): Promise<ExitCode> {
  if (error instanceof SuppressedError) {
    // Closing a resource has failed after the command had failed. The first error explains more.
    return endOf(io, task, error.suppressed, isDebug);
  }
  if (error instanceof ReaderGoneError) {
    // Nobody reads any more, and that is not our failure.
    return EXIT_DONE;
  }
  if (error instanceof WaitEndedError) {
    await io.stderr.write(`${error.message}\n`);
    return EXIT_INTERRUPTED;
  }
  // Whoever only looks at the signal throws its reason.
  const isInterrupted = io.signal.aborted && error === io.signal.reason;
  const told = isInterrupted ? new AppError('Aborted', 'it was interrupted', { cause: error }) : error;
  await io.stderr.write(formatFailure(task, told, isDebug));
  return io.signal.aborted ? EXIT_INTERRUPTED : exitCodeOf(error);
}
