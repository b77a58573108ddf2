/**
 * A lease gives all of its keys the same expiry time, and moves that time forward while its owner lives. The cluster knows only the
 * keys. This file decides when they are renewed and deleted, and `leased-keys.ts` does it.
 */
import { brandClasses } from '../../base/brand.ts';
import { onAbort } from '../../base/abort.ts';
import { keyAfter } from '../../base/bytes.ts';
import { sleep } from '../../env/clock.ts';
import type { CallLimits } from '../core/call.ts';
import type { ClientCore } from '../core/client-core.ts';
import { type CallOptions, CALL_OPTIONS } from '../core/options.ts';
import { refuseStrayFunctions } from '../core/stray-functions.ts';
import type { EntryCodecs } from '../kv/entry-codec.ts';
import type { Input } from '../kv/kv-types.ts';
import { entryKey, rawValue } from '../kv/view.ts';
import { backgroundLimits, pauseAfterFailure, queueRenewal } from './background.ts';
import type { LimitsOf } from './election.ts';
import type { Guard } from './guard.ts';
import { LeasedKeys } from './leased-keys.ts';
import { renewedTtlMs, Tenure } from './tenure.ts';

export interface LeaseOptions extends CallOptions {
  /** How long the keys outlive an owner that has died or is cut off, from 1,000 ms to a day. Default: 10,000. */
  readonly ttlMs?: number | undefined;
}

/** Keys that exist while this process is alive, and expire together when it is not. */
export class Lease<K, V> implements AsyncDisposable {
  static {
    refuseStrayFunctions(this.prototype, { awaited: ['put', 'revoke'] });
  }

  readonly #core: ClientCore;
  readonly #view: EntryCodecs<K, V>;
  readonly #limitsOf: LimitsOf;
  readonly #tenure: Tenure;
  readonly #keys: LeasedKeys;
  readonly #consumer = { close: (): Promise<void> => this.revoke() };
  #revoked: Promise<void> | undefined;
  #running: Promise<void> | undefined;

  private constructor(core: ClientCore, view: EntryCodecs<K, V>, limitsOf: LimitsOf, ttlMs: number) {
    this.#core = core;
    this.#view = view;
    this.#limitsOf = limitsOf;
    this.#tenure = new Tenure(core.env.clock, ttlMs, 'the lease');
    this.#keys = new LeasedKeys(core, this.#tenure, keyAfter(view.prefix));
  }

  /** @internal Applications get one from `db.lease`. */
  static async open<K, V>(
    core: ClientCore,
    view: EntryCodecs<K, V>,
    limitsOf: LimitsOf,
    options: LeaseOptions | undefined,
  ): Promise<Lease<K, V>> {
    const limits = limitsOf(options, 'lease', [...CALL_OPTIONS, 'ttlMs']);
    const lease = new Lease(core, view, limitsOf, renewedTtlMs(options?.ttlMs));
    do {
      // The first call may have spent much of the TTL on connecting.
      await lease.#keys.renew(() => limits);
    } while (core.env.clock.monoMs() >= lease.#tenure.renewAtMs);
    core.requireOpen('lease', undefined);
    lease.#running = lease.#run();
    return lease;
  }

  /** Aborts with a `LeaseLostError` when the lease is revoked, or before its keys can expire for lack of a renewal. */
  get signal(): AbortSignal {
    return this.#tenure.signal;
  }

  /** Writes a key that lives as long as the lease. The key leaves the lease when another call deletes it or replaces its expiry. */
  async put(key: Input<K>, value: Input<V>, options?: CallOptions): Promise<void> {
    const limits = this.#limitsOf(options, 'put in a lease', CALL_OPTIONS);
    const raw = entryKey(this.#view, key);
    const encoded = rawValue(this.#view, value, raw);
    this.#core.outsideWrites.announce([{ key: raw }]);
    await this.#core.track(this.#keys.put(raw, encoded, limits));
  }

  /** Deletes the keys. It never rejects: if the cluster is unreachable, they expire instead. */
  async revoke(): Promise<void> {
    this.#tenure.end('was revoked');
    this.#revoked ??= this.#deleteKeys();
    await this.#revoked;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.revoke();
  }

  /** @internal Used by `db.transaction`. The guard throws unless the lease still has all of its keys. */
  static guardOf(lease: Lease<unknown, unknown>): Guard {
    lease.signal.throwIfAborted();
    return (written, limits) => lease.#keys.guard(written, limits);
  }

  #limits(): CallLimits {
    return backgroundLimits(this.#core, this.#tenure.attemptMs);
  }

  /** The keys of a lost lease are left to expire, because their owner needs that time to stop. */
  async #run(): Promise<void> {
    const core = this.#core;
    const { clock } = core.env;
    const tenure = this.#tenure;
    const forget = onAbort(core.destroyed, () => tenure.end('has ended, because the client was closed'));
    core.consumers.add(this.#consumer);
    tenure.begin();
    for (let failures = 0; !this.signal.aborted;) {
      try {
        await sleep(clock, Math.max(0, Math.ceil(tenure.renewAtMs - clock.monoMs())), 'client-renewal', this.signal);
        await queueRenewal(core, tenure, this.#keys.routingKeys, () => this.#keys.renew(() => this.#limits()));
        failures = 0;
      } catch (error) {
        tenure.failure = error;
        await pauseAfterFailure(core, failures++, this.signal);
      }
    }
    forget();
    if (this.#revoked === undefined) {
      core.consumers.delete(this.#consumer);
    }
  }

  async #deleteKeys(): Promise<void> {
    await Promise.all([this.#running, this.#keys.putsEnded()]);
    await this.#keys.deleteAll(this.#limits()).catch(() => {});
    this.#core.consumers.delete(this.#consumer);
  }
}

brandClasses({ Lease });
