/** Keeps the boundaries of a bulk load while it runs. Otherwise PD merges the empty regions if their data comes late. */
import type { KeyRange } from '../../base/key-range.ts';
import { sleep } from '../../env/clock.ts';
import { BraidError } from '../core/errors.ts';
import type { CallOptions } from '../core/options.ts';
import type { AdminClient } from './admin.ts';

/** The range outlasts several failed renewals. Each renewal is audited, so they are rare. */
const LEASE_MS = 15 * 60_000;
const RENEW_MS = 3 * 60_000;
/** The range expires anyway, so an unreachable PD delays the end of the load only briefly. */
const RELEASE_TIMEOUT_MS = 2_000;

/** The load works without a kept range, for example if the caller may not keep one. */
function ignoreFailure(error: unknown): void {
  if (!(error instanceof BraidError)) {
    throw error;
  }
}

export class BoundaryLease {
  readonly #stop = new AbortController();
  #renewing: Promise<void> | undefined;
  #release: (() => Promise<unknown>) | undefined;

  /** Call it at most once. The name is random, so that no other load renews or releases this range. */
  async keep(admin: AdminClient, range: KeyRange, reason: string, limits: CallOptions): Promise<void> {
    const { rng, clock } = admin.core.env;
    const name = `load-${rng.u32().toString(36)}${rng.u32().toString(36)}`;
    const renew = (options: CallOptions): Promise<void> =>
      admin.keepRange(name, range, { ...options, forMs: LEASE_MS, reason }).then(() => {
        this.#release = () => admin.releaseRange(name, { timeoutMs: RELEASE_TIMEOUT_MS });
      }, ignoreFailure);
    await renew(limits);
    const { signal } = this.#stop;
    const renewUntilStopped = async (): Promise<void> => {
      while (!signal.aborted) {
        await sleep(clock, RENEW_MS, 'boundary-lease', signal);
        await renew({ ...limits, signal });
      }
    };
    // The loop ends with the rejection of its sleep.
    this.#renewing = renewUntilStopped().catch(() => undefined);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#stop.abort();
    await this.#renewing;
    await this.#release?.().catch(ignoreFailure);
  }
}
