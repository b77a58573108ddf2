/**
 * Makes the promises of followers outlive a restart with other settings. A process that starts does not vote for one election
 * timeout. If its last run had a longer timeout, it first waits for the difference.
 */
import { decodeRecord, encodeRecord, fieldInt } from '../codec/record.ts';
import { sleep } from '../env/clock.ts';
import type { Engine } from '../env/engine.ts';
import type { Env } from '../env/env.ts';

const VERSION = 1;

export const decodeElectionTimeout = (bytes: Uint8Array): number =>
  fieldInt(decodeRecord(bytes, 'election timeout', VERSION, 1).fields[0], 'election timeout');

/** Call this before the process handles any Raft message. Earlier versions never read the record, so it needs no feature level. */
export async function awaitEarlierPromises(
  { clock, log }: Pick<Env, 'clock' | 'log'>,
  engine: Engine,
  key: Uint8Array,
  electionTimeoutMs: number,
): Promise<void> {
  const saved = await engine.get(key);
  const timeoutMs = Math.ceil(electionTimeoutMs);
  const waitMs = (saved === undefined ? 0 : decodeElectionTimeout(saved)) - timeoutMs;
  if (waitMs > 0) {
    log.info({ waitMs }, 'waiting for earlier leases to end, because the election timeout was shortened');
    await sleep(clock, waitMs, 'earlier-promises');
  }
  if (waitMs !== 0) {
    const batch = engine.createBatch();
    batch.put(key, encodeRecord(VERSION, [timeoutMs]));
    await engine.write(batch);
  }
}
