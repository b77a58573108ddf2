/** Limits how long a process that was asked to stop may take to exit. */
import { endProcess } from '../../env/real/end-process.ts';

/** The warning is printed if the command has not returned in time. */
export function exitWithin(ms: number, warning: string): void {
  const exit = (): never => {
    if (process.exitCode === undefined) {
      process.stderr.write(`warning: ${warning}\n`);
    }
    return endProcess(Number(process.exitCode ?? 0));
  };
  setTimeout(exit, ms).unref();
}
