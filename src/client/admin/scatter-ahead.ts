/** Asks PD to spread the empty regions of a bulk load over the stores. The load works without that, so only an abort is an error. */
import { equalBytes } from '../../base/bytes.ts';
import { MIB } from '../../base/units.ts';
import { BraidError, OperatorFailedError, RefusedError } from '../core/errors.ts';
import type { CallOptions } from '../core/options.ts';
import type { AdminClient } from './admin.ts';
import { TEMPORARY_REFUSALS } from './operator-wait.ts';
import { delay } from './poll.ts';

const CONCURRENCY = 8;
const WAIT_MS = 10_000;
const WAIT_MS_PER_REGION = 100;
const WAIT_MS_MAX = 120_000;
/** PD learns of the parts of a split one by one, so it may refuse the first attempts. */
const ATTEMPTS_MAX = 10;
const RETRY_MS = 200;

/** @param starts the first key of each region */
export async function scatterAhead(
  admin: AdminClient,
  starts: readonly Uint8Array[],
  reason: string,
  { signal }: CallOptions,
): Promise<void> {
  const { clock, rng } = admin.core.env;
  let dueMs = clock.monoMs() + Math.min(WAIT_MS + starts.length * WAIT_MS_PER_REGION, WAIT_MS_MAX);
  const limits = (): CallOptions => ({ signal, timeoutMs: Math.max(1, Math.ceil(dueMs - clock.monoMs())) });
  const scatter = async (key: Uint8Array): Promise<void> => {
    const { id, range, sizeBytes, pinned } = (await admin.region({ key }, limits())).region;
    if (equalBytes(range.start, key) && sizeBytes <= MIB && !pinned) {
      const submission = await admin.scatterRegion(id, { ...limits(), reason });
      if (submission.type === 'started') {
        await admin.waitOperator(submission.operator.id, limits());
      }
    }
  };
  // The first regions get the emptiest stores. In key order, a load of sorted keys would use only a few stores at a time.
  const queue = starts.map((key) => ({ key, attempts: 0, rank: rng.float() })).sort((a, b) => a.rank - b.rank);
  const work = async (): Promise<void> => {
    for (let next = queue.pop(); next !== undefined && clock.monoMs() < dueMs; next = queue.pop()) {
      try {
        await scatter(next.key);
      } catch (error) {
        if (!(error instanceof BraidError) || signal?.aborted === true) {
          throw error;
        }
        if (isTemporary(error) && ++next.attempts < ATTEMPTS_MAX) {
          await delay(admin.core, 'scatterAhead', RETRY_MS, signal);
          queue.push(next);
        } else if (!(error instanceof RefusedError || error instanceof OperatorFailedError)) {
          // The other regions would fail too, for example because the caller lacks the permission.
          dueMs = -Infinity;
        }
      }
    }
  };
  await Promise.all(Array.from({ length: CONCURRENCY }, work));
}

const isTemporary = (error: BraidError): boolean =>
  error instanceof RefusedError && (error.reason === 'RegionNotFound' || TEMPORARY_REFUSALS.has(error.reason));
