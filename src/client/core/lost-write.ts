/**
 * Finds out whether a write was applied although its answer never came. This file describes the protocol for both sides.
 *
 * ```text
 * write (id, token) ─► store A ─► log entry with the id ─► every replica remembers id and result (region/write/recent-writes.ts)
 *                ✗ no answer
 * outcome (id) ─► the present leader of the key: bars the id, applies its whole log, and confirms its leadership
 *             ◄── applied, with the result ──────────────────────────────────► the call returns it
 *             ◄── not found, in a memory that is older than the write ───────► the write is sent again, with a new id
 *             ◄── not found, but the memory is younger ─► the followers ─► … ► otherwise the outcome stays unknown
 * ```
 *
 * After the leader's answer, the lost attempt can never enter the log. Its token makes it valid only in the term in which A was the leader
 * when it was sent (region/write/write-tokens.ts), and its epoch only in one version of the region. The leader has either applied all
 * entries of that term and version, or it is A and has barred the id.
 *
 * A store's memory has gaps: it begins at the start of the process, loses its oldest writes, and lacks those that came in a snapshot. The
 * answer therefore says how far back the memory is complete. Only durations are compared, so no clocks have to agree.
 *
 * The replicas also store the id of a transaction's commit (storage/commit-ids.ts). If the memory cannot tell, a leader searches
 * those records, and no follower is asked.
 */
import type { StoreId } from '../../base/ids.ts';
import type { Clock } from '../../env/clock.ts';
import type { StoredCommit, WriteOutcomeReply } from '../../rpc/services/data.ts';
import type { AppliedWrite, CallKind } from './call-kind.ts';
import { Call, type ReadMode } from './call.ts';
import type { CachedRegion } from './region-cache.ts';
import { batched } from './wire.ts';

/** The clock of a store may run this much faster than that of its client. */
const CLOCK_RATE_MARGIN = 1.1;

export type Verdict =
  | { readonly type: 'applied'; readonly write: AppliedWrite }
  | { readonly type: 'not-applied' }
  | { readonly type: 'unknown'; readonly cause: unknown };

interface Question {
  readonly write: Call;
  /** The stores that have answered, but could not tell. */
  readonly asked: Set<StoreId>;
  readonly storedCommit: StoredCommit | undefined;
}

/** The query names this key and is routed by it. A split may have moved the other keys of the write elsewhere. */
const keyOf = ({ kind, args }: Call): Uint8Array => kind.writtenKey?.(args) ?? kind.routingKey(args);

const WRITE_OUTCOME: CallKind<Question, WriteOutcomeReply> = {
  method: '/braid.data.v1/writeOutcome',
  isWrite: false,
  routingKey: ({ write, storedCommit }) => storedCommit?.regionStart ?? keyOf(write),
  avoids: ({ asked }, store) => asked.has(store),
  payloadBytes: () => 0,
  describe: () => 'the query for its outcome',
  ...batched(
    'BraidWriteOutcome',
    ({ write, storedCommit }: Question, context) => ({
      context,
      key: keyOf(write),
      storedCommit,
      writeId: write.writeId ?? 0,
      sentVersion: (write.entry as CachedRegion).region.epoch.version,
    }),
    (reply) => reply,
  ),
};

/** The monotonic clock stands still while a machine is suspended. */
const ageMs = (clock: Clock, { sentMs, sentWallMs }: Call): number =>
  Math.max(clock.monoMs() - sentMs, clock.wallMs() - sentWallMs);

/**
 * Calls `decided` once, at the latest at the deadline of the write.
 * @param start runs a call without counting it against the client's limits
 */
export function findOutcome(
  write: Call,
  clock: Clock,
  start: (call: Call) => void,
  decided: (verdict: Verdict) => void,
): void {
  const { dueMs, timeoutMs, signal, isKeepAlive } = write;
  const asked = new Set<StoreId>();
  const afterRevision = write.kind.storedAfter?.(write.args);
  const ask = (read: ReadMode, storedCommit?: StoredCommit): void => {
    const onAnswer = (answer: unknown): void => {
      const { applied, completeForMs } = answer as WriteOutcomeReply;
      const store = query.peer?.storeId as StoreId;
      if (applied !== undefined) {
        decided({ type: 'applied', write: applied });
      } else if (completeForMs > CLOCK_RATE_MARGIN * ageMs(clock, write)) {
        decided({ type: 'not-applied' });
      } else if (afterRevision !== undefined && storedCommit === undefined) {
        const { start } = (write.entry as CachedRegion).region.range;
        ask('leader', { regionStart: start, afterRevision: String(afterRevision) });
      } else if (asked.has(store) || storedCommit !== undefined) {
        decided({ type: 'unknown', cause: 'no reachable replica remembers the time at which it was sent' });
      } else {
        asked.add(store);
        ask('follower');
      }
    };
    const limits = { dueMs, timeoutMs, signal, isKeepAlive, read };
    const query: Call = new Call(WRITE_OUTCOME, { write, asked, storedCommit }, limits, onAnswer, (cause) =>
      decided({ type: 'unknown', cause }),
    );
    start(query);
  };
  ask('leader');
}
