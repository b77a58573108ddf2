/**
 * TX15: from the moment that a watch is ready, it receives every transaction with its commit timestamp. This watch begins under load,
 * so it meets one-region commits that plain regions have already admitted.
 */
import { FULL_RANGE } from '../../../src/base/key-range.ts';
import { AppError } from '../../../src/base/app-error.ts';
import type { Braid } from '../../../src/client/kv/kv.ts';
import { toText } from '../full-clients.ts';
import type { Ledger } from '../invariants/txn/ledger.ts';
import { WorldError } from '../world-error.ts';

interface Received {
  readonly key: string;
  readonly revision: bigint;
  readonly commitTs: bigint | undefined;
}

/** The ledger learns of a commit on the fast path only in a later round of a store, so it gets this many pauses. */
const PAUSES_MAX = 100;

/** Follows all keys until the signal aborts, and then judges the changes. */
export async function watchCommits(
  db: Braid,
  ledger: Ledger,
  signal: AbortSignal,
  pause: () => Promise<void>,
  count: () => void,
): Promise<void> {
  const watch = db.watch(FULL_RANGE, { signal });
  const received: Received[] = [];
  let readyAfter = Infinity;
  watch.ready.then(
    () => (readyAfter = ledger.request),
    () => undefined,
  );
  try {
    for await (const event of watch.events()) {
      if (event.type === 'put' || event.type === 'delete') {
        received.push({ key: toText(event.key), revision: event.revision, commitTs: event.commitTs });
      }
    }
  } catch (error) {
    if (!(error instanceof AppError && signal.aborted)) {
      throw error;
    }
  }
  const changeOf = ({ key, revision }: Received) => ledger.of(key).changes.findLast((one) => one.revision === revision);
  for (let pauses = 0; pauses < PAUSES_MAX && !received.every(changeOf); pauses++) {
    await pause();
  }
  for (const one of received) {
    const { key, revision, commitTs } = one;
    const change = changeOf(one);
    const what = `a watch receives a change of ${key} at the revision ${revision}`;
    if (change === undefined) {
      throw new WorldError('TX15', `${what}, which no log has`);
    }
    if (change.request > readyAfter && (change.isOneRegion || change.by !== 0n)) {
      if (commitTs === undefined || commitTs !== change.requestTs) {
        throw new WorldError('TX15', `${what}, which a transaction made, with the commit timestamp ${commitTs}`);
      }
      count();
    }
  }
}
