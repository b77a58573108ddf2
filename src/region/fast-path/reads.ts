/** Lease reads on the fast path. A read is answered immediately, or when the committed writes that it must see are readable. */
import { equalBytes } from '../../base/bytes.ts';
import { withItem, withoutFirst } from '../../base/short-list.ts';
import { hasStoreLease } from '../hibernation/lease.ts';
import type { ReadRequest } from '../messages.ts';
import { type Backlog, indexToAwait, permitOf, readsUnwritten } from '../read/read.ts';
import type { FastPath, PendingEntry } from './fast-path.ts';

const WAITING_READS_MAX = 1024;
/** A read of more keys waits without comparing them with those of the entries. */
const KEYS_COMPARED_MAX = 16;

/** Returns whether this file can serve a read now. Whether the read is allowed is decided in `../read/admit.ts`. */
export function canServeRead(path: FastPath, leaseNowMs: number): boolean {
  return (
    (path.lease.isValid(leaseNowMs) || hasStoreLease(path.replica, leaseNowMs)) && path.reads.length < WAITING_READS_MAX
  );
}

const writesAnyOf = ({ command }: PendingEntry, keys: readonly Uint8Array[]): boolean =>
  command?.ops.some(
    (op) => op.type === 'delete-range' || op.type === 'txn' || keys.some((key) => equalBytes(key, op.key)),
  ) ?? true;

const BACKLOG: Backlog<FastPath> = {
  lastUnexecuted(path, keys) {
    let index = 0;
    for (const next of path.pending) {
      if (next.entry.index > path.raft.committed) {
        break;
      }
      if (keys === undefined || keys.length > KEYS_COMPARED_MAX || writesAnyOf(next, keys)) {
        index = next.entry.index;
      }
    }
    return index;
  },
  lastUnwritten: (path, keys) => path.pipeline.conflictIndex(keys),
  unwritten: (path) => path.pipeline.unwritten,
};

export function addRead(path: FastPath, request: ReadRequest): void {
  const { ctx } = path;
  ctx.failpoints.hit('lease::before-serve', path.regionId);
  const index = indexToAwait(BACKLOG, path, request);
  if (index === 0) {
    serve(path, request);
  } else {
    path.reads = withItem(path.reads, { request, index });
    if (!readsUnwritten(path, request)) {
      ctx.flushWrites();
    }
  }
}

/** Call this when more entries have been executed, or more effects have become durable. */
export function serveReads(path: FastPath): void {
  for (let first = path.reads[0]; first !== undefined && !path.isOver; first = path.reads[0]) {
    const needsEngine = !readsUnwritten(path, first.request);
    if (first.index > (needsEngine ? path.pipeline.durable : path.pipeline.applyState).appliedIndex) {
      if (needsEngine && !path.pipeline.isWriting) {
        path.ctx.flushWrites();
      }
      return;
    }
    path.reads = withoutFirst(path.reads);
    serve(path, first.request);
  }
}

function serve(path: FastPath, request: ReadRequest): void {
  // A reader of the history does not count as load.
  if (request.isHistory !== true) {
    path.keysRead += request.keys.length;
    for (const key of request.keys) {
      path.load?.noteKey(key);
    }
  }
  request.respond(permitOf(BACKLOG, path, request));
}
