/** JSON lines on standard output. */
import { MIB } from '../../base/units.ts';
import { type Outlet, SinkError } from './outlet.ts';

/** @param write resolves when the system has taken the text */
export const stdoutOutlet = (write: (text: string) => Promise<void>): Outlet => ({
  batchMax: { bytes: MIB, records: Number.POSITIVE_INFINITY },
  prepare: () => Promise.resolve(),
  deliver: (batch) =>
    write(batch.map(({ json }) => `${json}\n`).join('')).catch((cause: unknown) => {
      // Every failure is permanent: a closed pipe does not open again, and a line that a full disk has cut cannot be removed.
      throw new SinkError(`cannot write to standard output: ${(cause as Error).message}`, {
        hint: 'restart the task; the group resumes where it stopped',
        cause,
      });
    }),
  close: () => Promise.resolve(),
});
