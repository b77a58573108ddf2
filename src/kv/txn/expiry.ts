/** Expiry in transactions. Every store judges it at the cluster time of the transaction's timestamp, so all regions agree. */
import { isExpired } from '../../codec/data-value.ts';
import type { Commit, Resolve, TxnCommand, TxnResult } from '../../codec/txn-command.ts';
import type { EntryAt } from '../../codec/txn-request.ts';
import { LATEST_TS } from '../../meta/txn.ts';
import { TIME_UNKNOWN } from '../../region/cluster-view.ts';
import type { RequestHeader } from '../../region/messages.ts';
import { serverIsBusy } from '../../region/refusal.ts';
import { failed } from '../../region/txn/commands/command.ts';
import { CLOCK_MARGIN_MS } from '../../region/txn/services.ts';
import { readTsOf } from '../../region/txn/write-time.ts';
import { readLockStates } from '../../storage/versions.ts';
import { NotNowError } from '../stored-value.ts';
import { runInParts } from './large-command.ts';
import { whenPermitted } from './permit.ts';
import { runCommand } from './region-calls.ts';
import type { TxnAccessOptions } from './txn-backend.ts';

export type Clocks = Pick<TxnAccessOptions, 'backend' | 'cluster'>;

/** A timestamp of the future stands for the present. @throws NotNowError */
async function timeAt({ backend, cluster }: Clocks, ts: bigint): Promise<number> {
  const { times } = backend.txn;
  const timeMs = ts === LATEST_TS ? Infinity : await times.learn(ts);
  if (timeMs === undefined) {
    throw new NotNowError(serverIsBusy('a TTL in a transaction needs the cluster time from PD, which has not sent it'));
  }
  if (times.isFetched && timeMs !== Infinity) {
    return timeMs;
  }
  if (cluster.awaitsTime()) {
    throw new NotNowError(serverIsBusy(TIME_UNKNOWN));
  }
  return Math.min(timeMs, Math.floor(cluster.passedMs() ?? 0));
}

/** Returns how long ago a timestamp was given out, or undefined if this store cannot tell yet. */
export function ageMsOf({ backend, cluster }: Clocks, ts: bigint): number | undefined {
  const [nowMs, timeMs] = [cluster.nowMs(), backend.txn.times.known(ts)];
  return nowMs === undefined || timeMs === undefined ? undefined : nowMs - timeMs;
}

/** A value that is far from its expiry is live at every timestamp that has been given out, so its readers do not need PD. */
export const mayHaveExpired = ({ cluster }: Clocks, expireAtMs: number | undefined): boolean =>
  expireAtMs !== undefined && expireAtMs !== 0 && expireAtMs <= (cluster.nowMs() ?? Infinity) + CLOCK_MARGIN_MS;

/** Nobody can say whether a value had expired at the timestamp of a read. */
export class TimeLostError extends Error {
  constructor(ts: bigint) {
    super(
      `a value may have expired before timestamp ${ts}, whose time was lost when PD changed its leader; read at a new timestamp`,
    );
    this.name = 'TimeLostError';
  }
}

/** Returns the entries whose values had not expired at a timestamp. @throws NotNowError, TimeLostError */
export async function liveAt(clocks: Clocks, entries: readonly EntryAt[], ts: bigint): Promise<EntryAt[]> {
  const timeMs = await timeAt(clocks, ts);
  return entries.filter(({ found }) => {
    if (found === undefined || !isExpired(found.expireAtMs, timeMs)) {
      return true;
    }
    if (clocks.backend.txn.times.isTimeLost?.(ts) === true) {
      throw new TimeLostError(ts);
    }
    if (!isExpired(found.expireAtMs, clocks.cluster.passedMs())) {
      // A plain read at this store would still show the value.
      throw new NotNowError(serverIsBusy("the cluster time of this store is behind PD's"));
    }
    return false;
  });
}

const commitsTtl = (
  { backend, engine }: TxnAccessOptions,
  header: RequestHeader,
  { keys }: Commit | Resolve,
): Promise<boolean> =>
  whenPermitted(backend, { header, keys, isPointRead: true }, async () =>
    (await readLockStates(engine, keys)).some(({ lock }) => (lock?.valueTtlMs ?? 0) !== 0),
  );

/**
 * Runs a command with the cluster time of the timestamp at which it reads or commits.
 * @param commitBeforeMs when the first of the values that the transaction has read expires
 */
export function runTimed(
  options: TxnAccessOptions,
  header: RequestHeader,
  command: TxnCommand,
  commitBeforeMs?: number,
): Promise<TxnResult> {
  const readTs = readTsOf(command);
  const ts = readTs ?? (isCommit(command) ? command.commitTs : undefined);
  const timeMs = ts === undefined ? undefined : options.backend.txn.times.known(ts);
  if (readTs !== undefined && !Number.isFinite(timeMs)) {
    return readTimeOf(options, readTs, timeMs).then((learnedMs) =>
      runAt(options, header, command, learnedMs, commitBeforeMs),
    );
  }
  return isCommit(command) && (timeMs === undefined || mayHaveExpired(options, commitBeforeMs))
    ? commitAtLearnedTime(options, header, command, commitBeforeMs)
    : runAt(options, header, command, timeMs, commitBeforeMs);
}

const isCommit = (command: TxnCommand): command is Commit | Resolve =>
  (command.type === 'commit' || command.type === 'resolve') && command.commitTs !== 0n;

async function readTimeOf(clocks: Clocks, readTs: bigint, knownMs: number | undefined): Promise<number> {
  const learnedMs = knownMs ?? (await clocks.backend.txn.times.learn(readTs)) ?? Infinity;
  return Number.isFinite(learnedMs) ? learnedMs : (clocks.cluster.nowMs() ?? timeAt(clocks, readTs));
}

async function commitAtLearnedTime(
  options: TxnAccessOptions,
  header: RequestHeader,
  command: Commit | Resolve,
  commitBeforeMs: number | undefined,
): Promise<TxnResult> {
  const needsTime = mayHaveExpired(options, commitBeforeMs) || (await commitsTtl(options, header, command));
  const timeMs = needsTime ? await timeAt(options, command.commitTs) : undefined;
  return mayHaveExpired(options, commitBeforeMs) && isExpired(commitBeforeMs ?? 0, timeMs)
    ? failed({ type: 'commit-ts-expired', key: command.keys[0] as Uint8Array, minCommitTs: 0n })
    : runAt(options, header, command, timeMs, commitBeforeMs);
}

function runAt(
  { backend, engine }: TxnAccessOptions,
  header: RequestHeader,
  command: TxnCommand,
  timeMs: number | undefined,
  commitBeforeMs: number | undefined,
): Promise<TxnResult> {
  const times = { timeMs: backend.txn.times.isFetched ? timeMs : undefined, commitBeforeMs };
  return runInParts(engine, command, (part) => runCommand(backend, header, part, times));
}
