/** Ends a long-running command on Ctrl-C or SIGTERM. */
import { onAbort } from '../base/abort.ts';
import type { Session } from './session.ts';

/** `work` gets a controller that aborts at either signal. */
export async function untilStopped(session: Session, work: (stop: AbortController) => Promise<void>): Promise<void> {
  const stop = new AbortController();
  const onStop = (): void => stop.abort();
  const forget = onAbort(session.signal, onStop);
  process.once('SIGTERM', onStop);
  try {
    await work(stop);
  } finally {
    forget();
    process.off('SIGTERM', onStop);
  }
}
