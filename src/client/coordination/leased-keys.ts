/**
 * The keys of one lease. A key belongs to the lease as long as it has an expiry time that the lease has given it, so `update` and
 * `increment`, which keep the expiry, keep the key in the lease. Every write is conditional, so puts and renewals need not wait for
 * each other.
 *
 * The lease's signal speaks only for confirmed keys. The key of a put that has failed is renewed if it turns out to exist, but no
 * renewal waits for it.
 */
import { keyAfter } from '../../base/bytes.ts';
import { KeyMap } from '../../base/key-map.ts';
import { KIB } from '../../base/units.ts';
import { type CallLimits, keyText } from '../core/call.ts';
import type { ClientCore } from '../core/client-core.ts';
import { BATCH_KEYS_MAX } from '../core/defaults.ts';
import { InvalidArgumentError, LeaseLostError, UnavailableError } from '../core/errors.ts';
import { stillHolds } from '../kv/compare.ts';
import { DATA_GET, DATA_WRITE, type Records, GET_TIME } from '../kv/data-calls.ts';
import type { DataWrite, StoredEntry } from '../kv/records.ts';
import { TxnCalls } from '../txn/calls.ts';
import { withOutcome } from '../txn/failures.ts';
import { switchOn } from '../txn/reads.ts';
import type { Guard } from './guard.ts';
import type { Tenure } from './tenure.ts';

/** With these limits, the keys of one region are renewed by one atomic write. */
const KEYS_MAX: number = BATCH_KEYS_MAX;
const BYTES_MAX: number = 512 * KIB;

interface Member {
  readonly key: Uint8Array;
  valueBytes: number;
  /** The recent writes that have, or may have, reached the key. */
  readonly writes: Set<Expiry>;
  /** The acknowledged write on which the owner relies. */
  confirmed: Expiry | undefined;
  /** Resolves when the puts of this key, which run in their order, have ended. */
  putting: Promise<void> | undefined;
}

interface Expiry {
  readonly expireAtMs: number;
}

interface Change {
  readonly member: Member;
  readonly found: StoredEntry | undefined;
  readonly value: Uint8Array;
}

const owns = ({ writes }: Member, found: StoredEntry | undefined): boolean =>
  [...writes].some(({ expireAtMs }) => expireAtMs === found?.expireAtMs);

const isConfirmed = ({ confirmed }: Member): boolean => confirmed !== undefined;

const asKeepAlive = (limits: CallLimits): CallLimits => ({ ...limits, read: 'leader', isKeepAlive: true });

export class LeasedKeys {
  readonly #core: ClientCore;
  readonly #tenure: Tenure;
  readonly #anyKey: Uint8Array;
  readonly #members = new KeyMap<Member>();
  /** The expiry time of the last complete renewal. No confirmed key expires earlier. */
  #renewedUntilMs = 0;
  /** The expiry time of the newest renewal, which may be incomplete. */
  #targetMs = 0;
  /** The first key that another call has taken from the lease. */
  #takenKey: Uint8Array | undefined;

  /** @param anyKey selects the region that is asked for the cluster time when no key of the lease can be read */
  constructor(core: ClientCore, tenure: Tenure, anyKey: Uint8Array) {
    this.#core = core;
    this.#tenure = tenure;
    this.#anyKey = anyKey;
  }

  /** A renewal needs the regions of these keys. */
  get routingKeys(): readonly Uint8Array[] {
    const keys = this.#where(isConfirmed).map(({ key }) => key);
    return keys.length > 0 ? keys : [this.#anyKey];
  }

  put(key: Uint8Array, value: Uint8Array, limits: CallLimits): Promise<void> {
    this.#tenure.signal.throwIfAborted();
    const member = this.#admit(key, value.length);
    const done = Promise.resolve(member.putting).then(() => this.#put(member, value, limits));
    const end = (): void => {
      if (member.putting === putting) {
        member.putting = undefined;
        this.#forgetIfUnused(member);
      }
    };
    const putting = done.then(end, end);
    member.putting = putting;
    return done;
  }

  async putsEnded(): Promise<void> {
    await Promise.all([...this.#members.values()].flatMap(({ putting }) => putting ?? []));
  }

  /** @param limits returns the limits of one step, because a renewal takes several round trips */
  async renew(limits: () => CallLimits): Promise<void> {
    const { ttlMs } = this.#tenure;
    const sentMs = this.#core.env.clock.monoMs();
    const { nowMs } = await this.#read(
      this.#where(isConfirmed)
        .slice(0, 1)
        .map(({ key }) => key),
      limits(),
    );
    if (nowMs === undefined) {
      throw new UnavailableError('a lease needs the cluster time, which the store has not received from PD');
    }
    const targetMs = Math.max(this.#targetMs, nowMs + ttlMs);
    this.#targetMs = targetMs;
    this.#forgetWritesBefore(nowMs - ttlMs);
    const doubtful = this.#where((member) => !isConfirmed(member) && member.putting === undefined);
    this.#extend(doubtful, limits).catch(() => {});
    const isDue = ({ confirmed }: Member): boolean => confirmed !== undefined && confirmed.expireAtMs < targetMs;
    // A write may lose against another call, and a put that began earlier may add a key with the previous expiry.
    for (let due = this.#where(isDue); due.length > 0; due = this.#where(isDue)) {
      await this.#extend(due, limits);
    }
    this.#renewedUntilMs = targetMs;
    this.#tenure.noteRenewed(sentMs);
  }

  /**
   * A transaction cannot read the keys that it has locked, so those are checked beforehand. If one of them changes afterwards, the
   * transaction conflicts, so only their expiry remains to be checked.
   */
  async guard(written: readonly Uint8Array[], limits: CallLimits): ReturnType<Guard> {
    const locked = new Set(written.flatMap((key) => this.#members.get(key) ?? []).filter(isConfirmed));
    // A region notices conflicts only once it is versioned.
    await Promise.all(
      [...locked].map(({ key }) => switchOn(this.#core, { start: key, end: keyAfter(key) }, () => limits)),
    );
    await this.#requireOwned([...locked], limits);
    return async (later) => {
      if (locked.size > 0 && ((await this.#read([], later)).nowMs ?? 0) >= this.#renewedUntilMs) {
        this.#tenure.end('has expired');
      }
      await this.#requireOwned(
        this.#where((member) => isConfirmed(member) && !locked.has(member)),
        later,
      );
    };
  }

  /** Reads these keys, and throws if the lease has ever lost any key. */
  async #requireOwned(members: readonly Member[], limits: CallLimits): Promise<void> {
    await this.#inGroups(members, limits, async (group) => {
      await this.#readOwned(group, limits);
    });
    this.#tenure.signal.throwIfAborted();
    if (this.#takenKey !== undefined) {
      throw new LeaseLostError(`the lease has lost ${keyText(this.#takenKey)}, which was overwritten or deleted`, {
        hint: 'start a new lease; if it guards transactions, change its keys only with lease.put, update or increment',
      });
    }
  }

  deleteAll(limits: CallLimits): Promise<void> {
    const send = async (group: readonly Member[]): Promise<void> => {
      const deletes = (await this.#readOwned(group, limits)).map(
        ({ member: { key }, found }): DataWrite => ({ key, value: undefined, condition: stillHolds(found) }),
      );
      if (deletes.length > 0 && !(await this.#core.run(DATA_WRITE, deletes, limits, ({ written }) => written))) {
        await send(group);
      }
    };
    return this.#inGroups([...this.#members.values()], limits, send);
  }

  #where(matches: (member: Member) => boolean): Member[] {
    return [...this.#members.values()].filter(matches);
  }

  #admit(key: Uint8Array, valueBytes: number): Member {
    const member = this.#members.get(key) ?? {
      key,
      valueBytes,
      writes: new Set(),
      confirmed: undefined,
      putting: undefined,
    };
    const others = this.#where((other) => other !== member);
    const bytes = others.reduce((sum, other) => sum + other.key.length + other.valueBytes, key.length + valueBytes);
    if (others.length >= KEYS_MAX || bytes > BYTES_MAX) {
      throw new InvalidArgumentError(`a lease can have ${KEYS_MAX} keys, and ${BYTES_MAX} bytes of keys and values`, {
        hint: 'use several leases, or keep large values outside the lease',
      });
    }
    member.valueBytes = valueBytes;
    this.#members.set(key, member);
    return member;
  }

  #forgetWritesBefore(expiredMs: number): void {
    for (const member of [...this.#members.values()]) {
      member.writes.forEach((write) => write.expireAtMs < expiredMs && member.writes.delete(write));
      this.#forgetIfUnused(member);
    }
  }

  #forgetIfUnused(member: Member): void {
    const isUnused = member.writes.size === 0 && member.putting === undefined && !isConfirmed(member);
    if (isUnused && this.#members.get(member.key) === member) {
      this.#members.delete(member.key);
    }
  }

  async #put(member: Member, value: Uint8Array, limits: CallLimits): Promise<void> {
    let wasWritten = false;
    try {
      // A write that took longer than a renewal has an outdated expiry. It is not confirmed, and must be repeated.
      while (!wasWritten || !isConfirmed(member)) {
        const [found] = await this.#check([member], limits);
        // If another lease has given the key the same expiry, it would not notice that the key is no longer its own.
        const isAmbiguous = found?.expireAtMs === this.#targetMs && !owns(member, found);
        const expireAtMs = this.#targetMs + (isAmbiguous ? 1 : 0);
        wasWritten = (await this.#write([{ member, found, value }], expireAtMs, limits)) || wasWritten;
      }
    } catch (error) {
      throw wasWritten ? withOutcome(error, 'unknown') : error;
    }
  }

  #extend(members: readonly Member[], limits: () => CallLimits): Promise<void> {
    return this.#inGroups(members, limits(), async (group) => {
      const owned = await this.#readOwned(group, limits());
      if (owned.length > 0) {
        await this.#write(owned, this.#targetMs, limits());
      }
    });
  }

  /** Returns false, and writes nothing, if one of the keys has changed since it was read. */
  async #write(changes: readonly Change[], expireAtMs: number, limits: CallLimits): Promise<boolean> {
    this.#tenure.signal.throwIfAborted();
    const write = { expireAtMs };
    const ops = changes.map(
      ({ member: { key }, found, value }): DataWrite => ({ key, value, expireAtMs, condition: stillHolds(found) }),
    );
    changes.forEach(({ member }) => member.writes.add(write));
    const isWritten = await this.#core.run(DATA_WRITE, ops, asKeepAlive(limits), ({ written }) => written);
    for (const { member } of changes) {
      if (!isWritten) {
        member.writes.delete(write);
      } else if (expireAtMs >= (member.confirmed?.expireAtMs ?? this.#renewedUntilMs)) {
        member.confirmed = write;
      }
    }
    return isWritten;
  }

  async #readOwned(members: readonly Member[], limits: CallLimits): Promise<Change[]> {
    return (await this.#check(members, limits)).flatMap((found, i) => {
      const member = members[i] as Member;
      return found !== undefined && owns(member, found) ? [{ member, found, value: found.value }] : [];
    });
  }

  /** Reads keys of one region, and notes those that have left the lease. */
  async #check(members: readonly Member[], limits: CallLimits): Promise<(StoredEntry | undefined)[]> {
    const before = members.map(({ confirmed }) => confirmed);
    const { entries, nowMs = 0 } = await this.#read(
      members.map(({ key }) => key),
      limits,
    );
    const byKey = new KeyMap<StoredEntry>();
    entries.forEach((entry) => byKey.set(entry.key, entry));
    return members.map((member, i) => {
      const [found, expected] = [byKey.get(member.key), before[i]];
      if (!owns(member, found) && expected !== undefined) {
        this.#noteMissing(member, expected, nowMs);
      } else if (member.putting === undefined) {
        member.valueBytes = found?.value.length ?? 0;
      }
      return found;
    });
  }

  /** @param expected the write that was confirmed before the read began */
  #noteMissing(member: Member, expected: Expiry, nowMs: number): void {
    this.#takenKey ??= member.key;
    if (member.confirmed !== expected) {
      return;
    }
    if (nowMs >= expected.expireAtMs) {
      // The signal has not aborted if the machine was suspended, because its monotonic clock stopped.
      this.#tenure.end('has expired');
    }
    member.confirmed = undefined;
    if (member.putting === undefined) {
      this.#members.delete(member.key);
    }
  }

  #read(keys: readonly Uint8Array[], limits: CallLimits): Promise<Records> {
    return keys.length === 0
      ? this.#core.run(GET_TIME, { keys: [this.#anyKey] }, asKeepAlive(limits), (records) => records)
      : this.#core.run(DATA_GET, { keys }, asKeepAlive(limits), (records) => records);
  }

  #inGroups(
    members: readonly Member[],
    limits: CallLimits,
    send: (group: readonly Member[]) => Promise<void>,
  ): Promise<void> {
    return new TxnCalls(this.#core).inGroups(
      members,
      { keyOf: ({ key }) => key, bytesOf: ({ valueBytes }) => valueBytes, send },
      limits,
    );
  }
}
