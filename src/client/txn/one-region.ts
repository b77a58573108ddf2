/**
 * The one-region commit. An attempt runs without the protocol of `commit.ts` for as long as it stays within one region.
 *
 *   reads of one consistent state (one-region-reads.ts) ─► one write, which commits only if all of that is unchanged
 *
 * The leader decides that from its memory of recent writes (`region/conflicts`). Values with a TTL, and keys that it does not remember
 * long enough, are checked when the write is applied. If it cannot vouch for a range, the attempt reads everything again and repeats
 * the commit. Anything else makes the attempt leave this path with a reason, and it continues with timestamps from what it has read.
 */
import { assert } from '../../base/assert.ts';
import { equalBytes, toLatin1 } from '../../base/bytes.ts';
import { keyOfText } from '../../base/key-texts.ts';
import type { TimestampReason } from '../../meta/txn.ts';
import { laterTs } from '../../meta/timestamp.ts';
import type { Check, TxnCommitReply } from '../../rpc/services/data.ts';
import type { CallLimits } from '../core/call.ts';
import type { ClientCore } from '../core/client-core.ts';
import { ENTRY_BYTES_MAX } from '../core/defaults.ts';
import { notIncremented } from '../kv/adjust.ts';
import { conditionToWire } from '../kv/data-calls.ts';
import type { CommitOutcome, Conflict } from './commit.ts';
import { isUnknown, TooEarlyError, withOutcome } from './failures.ts';
import { COMMIT_IN_REGION } from './one-region-calls.ts';
import type { RegionReads } from './one-region-reads.ts';
import { isInAny, type OwnWrite } from './own-writes.ts';
import { pagesOf } from './range-reads.ts';
import type { ExpiringRead, ReadSet } from './read-set.ts';

/** A change of the leader or of the region costs one commit, and two of them may follow each other closely. */
const COMMITS_MAX = 3;
/** About what an operation adds to a log entry besides its key and value. */
const OPERATION_BYTES = 16;

export interface RegionCommit {
  readonly writes: readonly OwnWrite[];
  readonly writtenBytes: number;
  readonly readSet: ReadSet;
  /** These keys need only have the same value as before. */
  readonly compared: readonly ExpiringRead[];
  /** Says of a key that was read whether its change is no conflict. */
  readonly mayChange: (key: Uint8Array) => boolean;
  /** Returns the id of the attempt's turn at the leader, or 0. The first commit ends that turn. */
  readonly takeTurnId: () => number;
}

interface PlannedCheck extends Check {
  readonly expireAtMs: number;
}

/** Returns the checks, and first those that the leader may decide from its memory. */
function checksOf(reads: RegionReads, { readSet, compared }: RegionCommit): [PlannedCheck[], number] {
  const values = new Map(compared.map(({ key, value }) => [toLatin1(key), value]));
  const [optional, required]: [PlannedCheck[], PlannedCheck[]] = [[], []];
  const add = (key: Uint8Array, revision: bigint, expireAtMs: number | undefined, isOptional: boolean): void => {
    const text = values.size === 0 ? '' : toLatin1(key);
    // A value of braid 0.1 has no revision.
    const value = values.get(text) ?? (revision === 0n ? reads.valueOf(key) : undefined);
    const condition: Check['condition'] =
      value === undefined && (revision === 0n || (values.size > 0 && values.has(text)))
        ? { is: { $case: 'present', value: true } }
        : conditionToWire(
            value !== undefined
              ? { type: 'value', value }
              : revision < 0n
                ? { type: 'absent' }
                : { type: 'revision', revision },
          );
    (isOptional ? optional : required).push({ key, condition, expireAtMs: expireAtMs ?? Infinity });
  };
  for (const [key, revision] of readSet.keys.entries()) {
    const expireAtMs = reads.expiryOf(key);
    add(key, revision, expireAtMs, expireAtMs === Infinity);
  }
  const ranges = reads.ranges.isEmpty ? [] : readSet.ranges();
  const rows = new Map(reads.ranges.rowsWithTtl.map((row) => [row.key, row]));
  for (const { key: text, revision, expireAtMs } of rows.values()) {
    const key = keyOfText(text);
    if (!readSet.keys.has(key) && isInAny(ranges, key)) {
      add(key, revision, expireAtMs, false);
    }
  }
  return [[...optional, ...required], optional.length];
}

/** Returns undefined if the attempt has left this path. */
async function send(
  core: ClientCore,
  reads: RegionReads,
  commit: RegionCommit,
  limits: CallLimits,
): Promise<CommitOutcome | 'uncertain' | undefined> {
  const { writes, readSet } = commit;
  const [checks, optionalChecks] = checksOf(reads, commit);
  const ranges = readSet.ranges();
  const bytes = checks.reduce(
    (sum, { key }) => sum + key.length + 2 * OPERATION_BYTES,
    commit.writtenBytes + writes.length * OPERATION_BYTES,
  );
  if (bytes > ENTRY_BYTES_MAX && writes.length + checks.length > 2) {
    return reads.leave('size').then(() => undefined);
  }
  if (!reads.admits(writes.map(({ key }) => key))) {
    return undefined;
  }
  const { span } = reads;
  assert(span !== undefined, 'a one-region commit has no keys');
  const afterRevision = core.router.cache.locate(span.first)?.revision ?? 0n;
  const request = { checks, optionalChecks, earlier: reads.earlier(ranges), turn: commit.takeTurnId() };
  const [reply, region] = await core
    .run(COMMIT_IN_REGION, { span, request, writes, bytes, afterRevision }, limits, (...answer) => answer)
    .catch((error: unknown) => Promise.reject((isUnknown(error) ? withOutcome(error, 'unknown') : error) as Error));
  if (reply.obstacle === 'range') {
    return 'uncertain';
  }
  if (reply.obstacle !== '') {
    return reads.leave(reply.obstacle as TimestampReason).then(() => undefined);
  }
  region.revision = laterTs(region.revision, BigInt(reply.revision));
  return outcomeOf(reply, checks, writes);
}

const changed = (key: Uint8Array): Conflict => ({ type: 'conflict', reason: 'changed', key, mayBePlainWriter: true });

function outcomeOf(reply: TxnCommitReply, checks: readonly PlannedCheck[], writes: readonly OwnWrite[]): CommitOutcome {
  const { failedCheck, changedKey, notCounterKey, absentAtMs, lackedTurn } = reply;
  if (notCounterKey !== undefined) {
    throw notIncremented(notCounterKey, writes.find(({ key }) => equalBytes(key, notCounterKey))?.by ?? 0, 'unknown');
  }
  const check = failedCheck === undefined ? undefined : checks[failedCheck];
  assert(failedCheck === undefined || check !== undefined, 'the store has failed a check that was not sent');
  if (check !== undefined && check.expireAtMs <= absentAtMs) {
    return { type: 'conflict', reason: 'expired', key: undefined };
  }
  const key = check?.key ?? changedKey;
  return key === undefined ? { type: 'committed', commitTs: 0n } : { ...changed(Uint8Array.from(key)), lackedTurn };
}

/** Returns undefined if nothing was written, and the attempt has left this path. */
export async function commitInRegion(
  core: ClientCore,
  reads: RegionReads,
  commit: RegionCommit,
  limits: CallLimits,
): Promise<CommitOutcome | undefined> {
  let outcome: CommitOutcome | 'uncertain' | undefined;
  try {
    // Each value with a TTL needs a check, and a count has not named them.
    for (const range of reads.ranges.rangesCountedWithTtl) {
      for await (const _ of pagesOf((request) => reads.page(request), range, true));
    }
    outcome = await send(core, reads, commit, limits);
    for (let commits = 1; outcome === 'uncertain' && commits < COMMITS_MAX; commits++) {
      await reads.refresh();
      outcome = reads.reason === undefined ? await send(core, reads, commit, limits) : undefined;
    }
  } catch (error) {
    if (error instanceof TooEarlyError && reads.changedKey !== undefined) {
      outcome = changed(reads.changedKey);
    } else {
      outcome = undefined;
      reads.leaveAfter(error);
    }
  }
  if (outcome === 'uncertain') {
    return reads.leave('range').then(() => undefined);
  }
  const mayChange = outcome?.type === 'conflict' && outcome.key !== undefined && commit.mayChange(outcome.key);
  return mayChange ? reads.leave('isolation').then(() => undefined) : outcome;
}
