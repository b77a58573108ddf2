/** Counts how leaders decide conflicts and grant turns. It wraps methods of the product for the time of one history. */
import { RangeReads } from '../../../src/client/txn/range-reads.ts';
import { WriteMemory } from '../../../src/region/conflicts/write-memory.ts';
import { keepsOldValues } from '../../../src/region/maintenance/room.ts';
import type { WriteOutcome, WriteRequest } from '../../../src/region/messages.ts';
import { RANGES_UNCERTAIN } from '../../../src/region/refusal.ts';
import { Turns } from '../../../src/server/service/txn/turns.ts';
import { RaftStore } from '../../../src/store/raft-store.ts';
import { SimClock } from '../scheduler.ts';

function pathsOf(store: RaftStore, { header, ops }: WriteRequest, outcome: WriteOutcome): Record<string, boolean> {
  if (outcome.type === 'refused') {
    return { 'ranges refused': outcome.error === RANGES_UNCERTAIN };
  }
  const { optionalChecks = 0, ranges = [] } = header.reads ?? {};
  const region = store.regionById(header.regionId);
  const isVersioned = region !== undefined && keepsOldValues(region);
  const isApplied = outcome.results.every((result) => result.type !== 'checked' || result.holds);
  return {
    'checks dropped by the leader': outcome.results.length < ops.length,
    'checks kept for apply': optionalChecks > 0 && outcome.results.length === ops.length,
    'conflicts at apply': !isApplied,
    'ranges passed in a plain region': ranges.length > 0 && !isVersioned,
    'ranges passed in a versioned region': ranges.length > 0 && isVersioned,
    'commits with an addition': isApplied && ops.some(({ type }) => type === 'increment'),
  };
}

/** Returns a function that restores the methods. */
export function countConflictPaths(countCheck: (name: string) => void): () => void {
  const count = (paths: Record<string, boolean>): void =>
    Object.entries(paths).forEach(([name, isTaken]) => isTaken && countCheck(`conflicts: ${name}`));
  const restores: (() => void)[] = [];
  const wrap = <T, Name extends keyof T>(target: T, name: Name, wrapper: (method: T[Name]) => T[Name]): void => {
    const method = target[name];
    restores.push(() => (target[name] = method));
    target[name] = wrapper(method);
  };

  wrap(
    RaftStore.prototype,
    'write',
    (write) =>
      function (this: RaftStore, request) {
        const respond = (outcome: WriteOutcome): void => {
          count(pathsOf(this, request, outcome));
          request.respond(outcome);
        };
        write.call(this, request.header.isCommit === true ? { ...request, respond } : request);
      },
  );
  wrap(
    WriteMemory.prototype,
    'reaches',
    (reaches) =>
      function (this: WriteMemory, reads) {
        const isSame = reads.memory === this.id;
        count({ 'memory too short': isSame && reads.revision < this.writes.floor, 'memory replaced': !isSame });
        return reaches.call(this, reads);
      },
  );
  wrap(
    RangeReads.prototype,
    'findChange',
    (findChange) =>
      function (this: RangeReads, reader, readSet) {
        count({ 'ranges read again': !this.isEmpty });
        return findChange.call(this, reader, readSet);
      },
  );
  wrap(
    Turns.prototype,
    'join',
    (join) =>
      function (this: Turns, request) {
        const begin = (): void => {
          count({ 'turns granted': true });
          request.begin();
        };
        join.call(this, { ...request, begin });
      },
  );
  const counted = new WeakSet<object>();
  wrap(
    Turns.prototype,
    'commit',
    (commit) =>
      function (this: Turns, request) {
        const onWait = (): void => {
          count({ 'commits held for a turn': true });
          request.onWait();
        };
        // A commit that is answered during this call has not gone to its region.
        const run = (done: () => void): void => {
          let isAnswered = false;
          request.run(() => {
            isAnswered = true;
            done();
          });
          count({ 'answers before the proposal': isAnswered });
        };
        // A commit that was held passes here again.
        const isNew = !counted.has(request.ops);
        counted.add(request.ops);
        commit.call(this, isNew ? { ...request, onWait, run } : request);
      },
  );
  wrap(
    SimClock.prototype,
    'setTimer',
    (setTimer) =>
      function (this: SimClock, delayMs, fire, name) {
        const timeOut = (): void => {
          count({ 'turns timed out': true });
          fire();
        };
        return setTimer.call(this, delayMs, name === 'turn' ? timeOut : fire, name);
      },
  );
  return () => restores.forEach((restore) => restore());
}
