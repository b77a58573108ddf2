/** What the workloads of the profile `features` share. */
import { AppError } from '../../../src/base/app-error.ts';
import type { Braid } from '../../../src/client/kv/kv.ts';
import type { Rng } from '../../../src/env/rng.ts';

/** One round of a workload has keys of its own, and judges its answers when its calls have ended. */
export interface Round {
  readonly rng: Rng;
  /** The prefix of the round's keys. They are all in one region. */
  readonly name: string;
  /** Two clients, which do not know of each other. */
  readonly db: Braid<string, number>;
  readonly other: Braid<string, number>;
  /** Where plain reads go. */
  readonly read: 'leader' | 'follower';
  /** A TTL that leaves the time for a few calls before it ends. */
  readonly ttlMs: number;
  /**
   * Finds out when a key expires. It resolves to a function that waits until so many milliseconds after that moment, or to undefined
   * if the key is gone. The estimate only aims the calls, and no check relies on it.
   */
  aimAt(key: string): Promise<((offsetMs: number) => Promise<void>) | undefined>;
  sleep(ms: number): Promise<void>;
  count(check: string): void;
}

/** No history lasts as long as this TTL. */
export const LONG_TTL_MS = 3_600_000;

/** Resolves to undefined if the call fails with an error of the product, as any call may under faults. */
export const unlessFailed = <T>(call: Promise<T>): Promise<T | undefined> =>
  call.catch((error: unknown) => (error instanceof AppError ? undefined : Promise.reject(error as Error)));
