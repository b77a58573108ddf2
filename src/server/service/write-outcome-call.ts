/** Tells a client whether a write whose answer it has lost was applied. `client/core/lost-write.ts` has the whole protocol. */
import { epochNotMatch } from '../../region/refusal.ts';
import type { Handler } from './call.ts';
import { entryOf } from './data-calls.ts';
import { headerOf, NO_CONTEXT } from './request-context.ts';
import { failWith } from './wire-access.ts';
import { COMMIT_IDS_KEPT_MS, findCommitId } from '../../storage/commit-ids.ts';
import { withSnapshot } from '../../storage/pages.ts';
import type { StoredCommit } from '../../gen/braid/data/v1/data.ts';

/** A search visits every table of the store's memory, and the snapshots that it has installed. */
const SEARCH_US = 100;

export const writeOutcome: Handler<'BraidWriteOutcome'> = ({ backend, access }, request, call, respond, fail) => {
  const { context = NO_CONTEXT, key, writeId, sentVersion, storedCommit } = request;
  const { writeTokens, recentWrites } = backend;
  const { replicaRead } = context;
  const header = headerOf(context, call.nowMs, call.timeoutMs);
  if (writeTokens === undefined || recentWrites === undefined) {
    return fail(undefined, 'this store does not remember writes');
  }
  if (header.epoch.version < sentVersion) {
    return failWith(epochNotMatch([]), fail);
  }
  const read = (awaitsLog: boolean, allowed: () => void): void =>
    backend.read({
      header,
      keys: [storedCommit?.regionStart ?? key],
      replicaRead,
      waitsForReplica: true,
      awaitsLog,
      ignoresMaintenance: true,
      // The writes in the queue of a versioned region are admitted again before they enter the log.
      hasWaited: true,
      respond: (outcome) => (outcome.type === 'ok' ? allowed() : failWith(outcome.error, fail)),
    });
  const search = (): void => {
    call.addCost(SEARCH_US);
    const found = recentWrites.find(writeId);
    const applied = found && {
      revision: String(found.revision),
      count: found.count,
      previous: found.previous && entryOf(key, found.previous),
      endKey: found.endKey,
    };
    respond({ error: '', applied, completeForMs: Math.floor(recentWrites.completeForMs(key)) });
  };
  const searchStored = ({ regionStart, afterRevision }: StoredCommit): void => {
    withSnapshot(call.engine, (view) => findCommitId(view, regionStart, BigInt(afterRevision), writeId)).then(
      (revision) => {
        const applied = revision === undefined ? undefined : { revision: String(revision), count: 0 };
        respond({ error: '', applied, completeForMs: COMMIT_IDS_KEPT_MS });
      },
      (failure: unknown) => fail(access.readFailure(failure), ''),
    );
  };
  if (replicaRead) {
    read(false, search);
  } else {
    writeTokens.bar(writeId);
    read(true, () => read(false, storedCommit === undefined ? search : () => searchStored(storedCommit)));
  }
};
