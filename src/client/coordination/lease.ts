/**
 * A lease gives all of its keys the same expiry time, and moves that time forward while its owner lives. The cluster knows only the
 * keys. A key belongs to the lease as long as it has a value and an expiry time that the lease has written.
 */
import { onAbort } from '../../base/abort.ts';
import { equalBytes, keyAfter } from '../../base/bytes.ts';
import { KeyMap } from '../../base/key-map.ts';
import { KIB } from '../../base/units.ts';
import { sleep } from '../../env/clock.ts';
import type { CallLimits } from '../core/call.ts';
import type { ClientCore } from '../core/client-core.ts';
import { BATCH_KEYS_MAX } from '../core/defaults.ts';
import { InvalidArgumentError, UnavailableError } from '../core/errors.ts';
import type { CallOptions } from '../core/options.ts';
import { DATA_GET, DATA_WRITE, type Records } from '../kv/data-calls.ts';
import type { EntryCodecs } from '../kv/entry-codec.ts';
import type { Input } from '../kv/kv-types.ts';
import type { DataWrite, StoredEntry } from '../kv/records.ts';
import { entryKey, rawValue } from '../kv/view.ts';
import { TxnCalls } from '../txn/calls.ts';
import { backgroundLimits, pauseAfterFailure } from './background.ts';
import type { LimitsOf } from './election.ts';
import { renewedTtlMs, Tenure } from './tenure.ts';

export interface LeaseOptions extends CallOptions {
  /** How long the keys outlive an owner that has died or is cut off, from 1,000 ms to a day. Default: 10,000. */
  readonly ttlMs?: number;
}

/** With these limits, the keys of one region are renewed by one atomic write. */
const KEYS_MAX: number = BATCH_KEYS_MAX;
const BYTES_MAX: number = 512 * KIB;
const CALL_OPTIONS = ['timeoutMs', 'signal'] as const;

/** Keys that exist while this process is alive, and expire together when it is not. */
export class Lease<K, V> implements AsyncDisposable {
  readonly #core: ClientCore;
  readonly #view: EntryCodecs<K, V>;
  readonly #limitsOf: LimitsOf;
  readonly #tenure: Tenure;
  /** The values that each key may have. There are several after a put has failed. */
  readonly #values = new KeyMap<readonly Uint8Array[]>();
  /** The expiry time of the last complete renewal, and those of the failed ones since. */
  #expiries: number[] = [];
  /** Puts and renewals take turns, so that no key keeps an old expiry time. */
  #turn: Promise<unknown> = Promise.resolve();
  #running: Promise<void> | undefined;

  private constructor(core: ClientCore, view: EntryCodecs<K, V>, limitsOf: LimitsOf, ttlMs: number) {
    this.#core = core;
    this.#view = view;
    this.#limitsOf = limitsOf;
    this.#tenure = new Tenure(core.env.clock, ttlMs, 'the lease');
  }

  /** Applications get one from `db.lease`. */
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
      await lease.#renew(limits);
    } while (core.env.clock.monoMs() >= lease.#tenure.renewAtMs);
    core.requireOpen('lease', undefined);
    lease.#running = lease.#run();
    return lease;
  }

  /** Aborts with a `LeaseLostError` when the lease is revoked, or before its keys can expire for lack of a renewal. */
  get signal(): AbortSignal {
    return this.#tenure.signal;
  }

  /** Writes a key that lives as long as the lease. The key leaves the lease when any other call overwrites or deletes it. */
  async put(key: Input<K>, value: Input<V>, options?: CallOptions): Promise<void> {
    const limits = this.#limitsOf(options, 'put in a lease', CALL_OPTIONS);
    const raw = entryKey(this.#view, key);
    const encoded = rawValue(this.#view, value, raw);
    await this.#inTurn(async () => {
      this.signal.throwIfAborted();
      this.#requireSpace(raw, encoded);
      // Many puts in a row must not keep the renewal waiting for its turn.
      await this.#renewIfDue(limits);
      this.#values.set(raw, [encoded, ...(this.#values.get(raw) ?? [])]);
      await this.#core.run(DATA_WRITE, [{ key: raw, value: encoded, expireAtMs: this.#expiries[0] }], limits, () => {});
      this.#values.set(raw, [encoded]);
    });
  }

  /** Deletes the keys. It never rejects: if the cluster is unreachable, they expire instead. */
  async revoke(): Promise<void> {
    this.#tenure.end('was revoked');
    await this.#running;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.revoke();
  }

  #requireSpace(key: Uint8Array, value: Uint8Array): void {
    const others = [...this.#values.entries()].filter(([other]) => !equalBytes(other, key));
    const bytes = others.reduce((sum, [other, values]) => sum + other.length + (values[0]?.length ?? 0), 0);
    if (others.length >= KEYS_MAX || bytes + key.length + value.length > BYTES_MAX) {
      throw new InvalidArgumentError(`a lease can have ${KEYS_MAX} keys, and ${BYTES_MAX} bytes of keys and values`, {
        hint: 'use several leases, or keep large values outside the lease',
      });
    }
  }

  #inTurn(work: () => Promise<void>): Promise<void> {
    const done = this.#turn.then(work);
    this.#turn = done.catch(() => {});
    return done;
  }

  async #run(): Promise<void> {
    const core = this.#core;
    const { clock } = core.env;
    const tenure = this.#tenure;
    const limits = (): CallLimits => backgroundLimits(core, tenure.attemptMs);
    const consumer = { close: () => this.revoke() };
    const forget = onAbort(core.destroyed, () => tenure.end('has ended, because the client was closed'));
    core.consumers.add(consumer);
    tenure.begin();
    for (let failures = 0; !this.signal.aborted; ) {
      try {
        await sleep(clock, Math.max(0, Math.ceil(tenure.renewAtMs - clock.monoMs())), 'client-renewal', this.signal);
        await this.#inTurn(() => this.#renewIfDue(limits()));
        failures = 0;
      } catch (error) {
        tenure.failure = error;
        await pauseAfterFailure(core, failures++, this.signal);
      }
    }
    await this.#inTurn(() => this.#rewrite(undefined, limits())).catch(() => {});
    forget();
    core.consumers.delete(consumer);
  }

  async #renewIfDue(limits: CallLimits): Promise<void> {
    if (this.#core.env.clock.monoMs() >= this.#tenure.renewAtMs) {
      await this.#renew(limits);
    }
  }

  async #renew(limits: CallLimits): Promise<void> {
    const sentMs = this.#core.env.clock.monoMs();
    const { nowMs } = await this.#read([this.#values.last()?.[0] ?? keyAfter(this.#view.prefix)], limits);
    if (nowMs === undefined) {
      throw new UnavailableError('a lease needs the cluster time, which the store has not received from PD');
    }
    if (this.#values.size > 0 && nowMs >= (this.#expiries[0] as number)) {
      // The monotonic clock stops while a machine is suspended.
      this.#tenure.end('has expired');
    }
    this.signal.throwIfAborted();
    const expireAtMs = nowMs + this.#tenure.ttlMs;
    this.#expiries.push(expireAtMs);
    await this.#rewrite(expireAtMs, limits);
    this.#expiries = [expireAtMs];
    this.#tenure.noteRenewed(sentMs);
  }

  #read(keys: readonly Uint8Array[], limits: CallLimits): Promise<Records> {
    return this.#core.run(DATA_GET, { keys }, { ...limits, read: 'leader' }, (records) => records);
  }

  #owns({ key, value, expireAtMs = 0 }: StoredEntry): boolean {
    return this.#expiries.includes(expireAtMs) && this.#values.get(key)?.some((own) => equalBytes(own, value)) === true;
  }

  /** Gives the keys that still belong to the lease a new expiry time. Without one, it deletes them. */
  #rewrite(expireAtMs: number | undefined, limits: CallLimits): Promise<void> {
    const send = async (keys: readonly Uint8Array[]): Promise<void> => {
      const owned = (await this.#read(keys, limits)).entries.filter((entry) => this.#owns(entry));
      keys.forEach((key) => this.#values.delete(key));
      owned.forEach(({ key, value }) => this.#values.set(key, [value]));
      const writes = owned.map(
        ({ key, value, revision = 0n }): DataWrite => ({
          key,
          value: expireAtMs === undefined ? undefined : value,
          expireAtMs,
          condition: { type: 'revision', revision },
        }),
      );
      if (writes.length > 0 && !(await this.#core.run(DATA_WRITE, writes, limits, ({ written }) => written))) {
        await send(keys);
      }
    };
    const keys = [...this.#values.entries()].map(([key]) => key);
    return new TxnCalls(this.#core).inGroups(keys, { keyOf: (key) => key, send }, limits);
  }
}
