/** Asks PD to spread many regions over the stores: the empty ones of a bulk load, or those of a range. Only an abort is an error. */
import { equalBytes } from '../../base/bytes.ts';
import type { KeyRange } from '../../base/key-range.ts';
import { formatNumberOf, MIB } from '../../base/units.ts';
import { BraidError, OperatorFailedError, RefusedError } from '../core/errors.ts';
import type { CallOptions } from '../core/options.ts';
import type { AdminClient } from './admin.ts';
import { TEMPORARY_REFUSALS } from './operator-wait.ts';
import { delay } from './poll.ts';

const CONCURRENCY = 8;
/** This includes the time in which PD notices a store that has just frozen. */
const WAIT_MS = 20_000;
const WAIT_MS_PER_REGION = 100;
const WAIT_MS_MAX = 120_000;
/** PD learns of the parts of a split one by one, so it may refuse the first attempts. The regions of a range also wait for each other's copies. */
const ATTEMPTS_MAX = { ahead: 10, range: 300 } as const;
const RETRY_MS = 200;

export interface ScatterReport {
  readonly moved: number;
  /** Why regions were not spread, with one entry for each region. */
  readonly failures: readonly string[];
}

interface ScatterOptions extends CallOptions {
  readonly reason: string | undefined;
  /** The range that is spread evenly. Without it, the regions are those of a bulk load, which does not wait long. */
  readonly within?: KeyRange;
}

interface Task {
  readonly key: Uint8Array;
  attempts: number;
  /** The number of replicas before the first operator. */
  replicas?: number;
  failure?: string | undefined;
}

export const notSpreadText = ({ failures }: ScatterReport): string =>
  `${formatNumberOf(failures.length, 'region')} could not be spread over the stores: ${failures[0]}`;

/** @param starts the first key of each region */
export async function scatterRegions(
  admin: AdminClient,
  starts: readonly Uint8Array[],
  { reason, within, signal, timeoutMs }: ScatterOptions,
): Promise<ScatterReport> {
  const { clock, rng } = admin.core.env;
  const aheadMs = Math.min(WAIT_MS + starts.length * WAIT_MS_PER_REGION, WAIT_MS_MAX);
  const dueMs = clock.monoMs() + (within === undefined ? aheadMs : (timeoutMs ?? Infinity));
  const limits = (): CallOptions =>
    dueMs === Infinity ? { signal } : { signal, timeoutMs: Math.max(1, Math.ceil(dueMs - clock.monoMs())) };
  let moved = 0;
  let fatal: string | undefined;
  const scatter = async (task: Task): Promise<void> => {
    const { id, range, peers, sizeBytes, pinned } = (await admin.region({ key: task.key }, limits())).region;
    if (peers.length > (task.replicas ??= peers.length)) {
      throw new RefusedError('PendingPeer', `region ${id} still has the learners of a canceled move`);
    }
    if (!pinned && (within !== undefined || (equalBytes(range.start, task.key) && sizeBytes <= MIB))) {
      const submission = await admin.scatterRegion(id, { ...limits(), reason, within });
      if (submission.type === 'started') {
        await admin.waitOperator(submission.operator.id, limits());
        moved++;
      }
    }
  };
  // The first regions get the emptiest stores. In key order, a load of sorted keys would use only a few stores at a time.
  const queue: Task[] = starts.map((key) => ({ key, attempts: 0, rank: rng.float() })).sort((a, b) => a.rank - b.rank);
  const failures: string[] = [];
  const work = async (): Promise<void> => {
    while (queue.length > 0 && fatal === undefined && clock.monoMs() < dueMs) {
      const next = queue.pop() as Task;
      try {
        await scatter(next);
      } catch (error) {
        if (!(error instanceof BraidError) || signal?.aborted === true) {
          throw error;
        }
        if (isTemporary(error) && ++next.attempts < ATTEMPTS_MAX[within === undefined ? 'ahead' : 'range']) {
          next.failure = error.message;
          await delay(admin.core, 'scatterRegions', RETRY_MS, signal);
          queue.push(next);
        } else {
          failures.push(error.message);
          // After another error, such as a missing permission, the other regions would fail too.
          fatal ??= error instanceof RefusedError || error instanceof OperatorFailedError ? undefined : error.message;
        }
      }
    }
  };
  await Promise.all(Array.from({ length: CONCURRENCY }, work));
  return { moved, failures: [...failures, ...queue.map(({ failure }) => failure ?? fatal ?? 'the time ran out')] };
}

/** PD gives up a move to a store that has become silent, and chooses another store the next time. */
const isTemporary = (error: BraidError): boolean =>
  error instanceof RefusedError
    ? error.reason === 'RegionNotFound' || error.reason === 'StoreLimit' || TEMPORARY_REFUSALS.has(error.reason)
    : error instanceof OperatorFailedError && error.details?.['reasonCode'] === 'StoreDisconnected';
