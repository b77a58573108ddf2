/**
 * Holds PD's safe point back, so that old values are retained and no region is switched off. All snapshots of a client share one service
 * safe point, at the oldest of them. The client's claim covers a snapshot at first, so a short one writes nothing to PD.
 */
import { onAbort } from '../../base/abort.ts';
import { utf8 } from '../../base/bytes.ts';
import type { TimerId } from '../../env/clock.ts';
import { pdMethods } from '../../rpc/services/pd.ts';
import type { CallLimits } from '../core/call.ts';
import type { ClientCore } from '../core/client-core.ts';
import { PD_TRY_TIMEOUT_MS } from '../core/defaults.ts';
import { briefOf, ServerRefusedError, TooOldError } from '../core/errors.ts';
import { adminMethods } from '../../rpc/services/admin.ts';
import type { OpenReader } from '../core/open-readers.ts';

/** If its client dies, a hold keeps garbage collection back for this long. */
const HOLD_SECONDS = 60;
/** An interrupted backup can be resumed for this long. It is the most that PD grants to the role `read`. */
const BACKUP_HOLD_SECONDS = 600;
const RENEWAL_MS = 15_000;
const RETRY_MS = 1_000;
/** A snapshot is registered at this age, or earlier if the history is short. */
const UNREGISTERED_MS_MAX = 2_000;
const UNREGISTERED_SHARE_OF_HISTORY = 1 / 8;
/** PD may restart with another history. */
const HISTORY_KNOWN_MS = 60_000;

/** Returns the timestamp below which the cluster no longer keeps the history of transactions. */
export async function safePointOf(
  { pd }: ClientCore,
  timeoutMs: number,
  signal: AbortSignal | undefined,
): Promise<bigint> {
  const reply = await pd.call(pdMethods.getGCSafePoint, () => ({ header: pd.header() }), { timeoutMs, signal });
  return BigInt(reply.safePoint);
}

interface ClientHolds {
  registration?: Registration;
  delay?: { readonly ms: Promise<number>; readonly untilMs: number };
}

/** Returns for how long a snapshot needs no service safe point. It is 0 if PD does not tell its history. */
function delayOf({ pd, env }: ClientCore, client: ClientHolds, timeoutMs: number): Promise<number> {
  const nowMs = env.clock.monoMs();
  if (client.delay === undefined || nowMs >= client.delay.untilMs) {
    const ms = pd.call(adminMethods.getTransactions, {}, { timeoutMs: Math.min(timeoutMs, PD_TRY_TIMEOUT_MS) }).then(
      ({ historyMs }) => Math.min(UNREGISTERED_MS_MAX, historyMs * UNREGISTERED_SHARE_OF_HISTORY),
      () => {
        delete client.delay;
        return 0;
      },
    );
    client.delay = { ms, untilMs: nowMs + HISTORY_KNOWN_MS };
  }
  return client.delay.ms;
}

/** Retains the history that one snapshot or backup needs. */
export class SafePointHold {
  /** The safe point stays at or below this timestamp. */
  readonly ts: bigint;
  readonly reader: OpenReader;
  readonly #registration: Registration;
  #closing: Promise<void> | undefined;

  private constructor(registration: Registration, ts: bigint, reader: OpenReader) {
    this.reader = reader;
    this.#registration = registration;
    this.ts = ts;
  }

  get isClosed(): boolean {
    return this.#closing !== undefined || this.#registration.isClosed;
  }

  /** @param mayBeShort whether the registration may wait. Otherwise it is durable when the promise resolves. */
  static async open(core: ClientCore, limits: CallLimits, mayBeShort: boolean = false): Promise<SafePointHold> {
    core.requireOpen('snapshot', limits.signal);
    const client = core.sharedHold as ClientHolds;
    const reader = core.timestamps.readers.open(Infinity);
    const [ts, delayMs] = await Promise.all([
      core.timestamps.take(limits),
      mayBeShort ? delayOf(core, client, limits.timeoutMs) : 0,
    ]).catch((error: unknown) => {
      reader.close();
      throw error;
    });
    if (client.registration?.isClosed !== false) {
      // PD gives out each timestamp once, so it makes the name unique.
      client.registration = new Registration(core, `braid-snapshot-${ts}`, HOLD_SECONDS);
    }
    const hold = new SafePointHold(client.registration, ts, reader);
    try {
      await client.registration.add(hold, delayMs, limits);
    } catch (error) {
      // The request may have arrived. The caller need not wait for its removal.
      void hold.close();
      throw error;
    }
    return hold;
  }

  /**
   * A backup has a service safe point of its own, which the run that resumes it takes over.
   * @throws TooOldError if the safe point has passed `earlierTs`
   */
  static async ofBackup(core: ClientCore, limits: CallLimits, earlierTs: bigint | undefined): Promise<SafePointHold> {
    core.requireOpen('snapshot', limits.signal);
    const reader = core.timestamps.readers.open(Infinity);
    let hold: SafePointHold | undefined;
    try {
      const ts = earlierTs ?? (await core.timestamps.take(limits));
      const registration = new Registration(core, `braid-backup-${ts}`, BACKUP_HOLD_SECONDS);
      hold = new SafePointHold(registration, ts, reader);
      if (!(await registration.add(hold, 0, limits))) {
        throw new TooOldError('the safe point has passed the timestamp of the backup', { hint: 'start it again' });
      }
      return hold;
    } catch (error) {
      void (earlierTs === undefined ? hold?.close() : hold?.leave());
      throw error;
    } finally {
      // The service safe point replaces the client's claim, which an administrator could not remove after the process was killed.
      reader.close();
    }
  }

  /** Ends the hold of a backup, but leaves its service safe point to expire. */
  leave(): void {
    this.#registration.leave();
  }

  close(): Promise<void> {
    this.reader.close();
    this.#closing ??= this.#registration.remove(this);
    return this.#closing;
  }
}

/** The service safe point of a client, from its first hold until none is left. The next one has another name, which a late removal cannot hit. */
class Registration {
  readonly #core: ClientCore;
  readonly #name: string;
  readonly #ttlSeconds: number;
  /** Each hold, with the monotonic time from which it must be registered. */
  readonly #holds = new Map<SafePointHold, number>();
  readonly #forgetCore: () => void;
  #timer: TimerId | undefined;
  #writing: Promise<void> | undefined;
  /** It exists from the first request on, and stops a request that could otherwise be repeated after the removal. */
  #sending: AbortController | undefined;
  /** The timestamp that PD has confirmed. */
  #heldTs: bigint | undefined;
  #closing: Promise<void> | undefined;

  constructor(core: ClientCore, name: string, ttlSeconds: number) {
    this.#core = core;
    this.#name = name;
    this.#ttlSeconds = ttlSeconds;
    this.#forgetCore = onAbort(core.destroyed, () => void this.close());
    core.holds.add(this);
  }

  get isClosed(): boolean {
    return this.#closing !== undefined;
  }

  /** Returns false if the safe point has already passed the hold. */
  async add(hold: SafePointHold, delayMs: number, { timeoutMs }: CallLimits): Promise<boolean> {
    this.#holds.set(hold, this.#core.env.clock.monoMs() + delayMs);
    if (this.#holds.size === 1) {
      this.#renewAfter(delayMs || RENEWAL_MS);
    }
    // A hold that had to wait for PD's history may be older than the registered one.
    while (this.#holds.has(hold) && (this.#heldTs === undefined ? delayMs === 0 : this.#heldTs > hold.ts)) {
      await this.#register(timeoutMs, false);
    }
    return this.#holds.has(hold);
  }

  remove(hold: SafePointHold): Promise<void> {
    this.#holds.delete(hold);
    return this.#holds.size === 0 ? this.close() : Promise.resolve();
  }

  close(): Promise<void> {
    this.#closing ??= this.#release(true);
    return this.#closing;
  }

  leave(): void {
    this.#closing ??= this.#release(false);
  }

  #renewAfter(delayMs: number | undefined): void {
    const { env, destroyed } = this.#core;
    env.clock.clearTimer(this.#timer);
    const isOver = delayMs === undefined || this.isClosed || destroyed.aborted;
    this.#timer = isOver ? undefined : env.clock.setTimer(Math.ceil(delayMs), () => this.#renew(), 'client-snapshot');
  }

  #renew(): void {
    const { clock, log } = this.#core.env;
    const [dueMs = 0] = this.#holds.values();
    const leftMs = dueMs - clock.monoMs();
    if (this.#sending === undefined && leftMs > 0) {
      this.#renewAfter(leftMs);
      return;
    }
    this.#register(RENEWAL_MS, true).then(
      () => this.#renewAfter(RENEWAL_MS),
      (cause: unknown) => {
        if (!this.isClosed) {
          log.warn({ cause: briefOf(cause) }, 'the safe point of a snapshot could not be renewed');
        }
        this.#renewAfter(this.#heldTs === undefined ? RETRY_MS : RENEWAL_MS);
      },
    );
  }

  /** Simultaneous callers share one request. */
  #register(timeoutMs: number, isKeepAlive: boolean): Promise<void> {
    this.#writing ??= this.#writeOldest(timeoutMs, isKeepAlive).finally(() => (this.#writing = undefined));
    return this.#writing;
  }

  async #writeOldest(timeoutMs: number, isKeepAlive: boolean): Promise<void> {
    while (this.#holds.size > 0) {
      const oldest = [...this.#holds.keys()].reduce((a, b) => (b.ts < a.ts ? b : a));
      this.#sending ??= new AbortController();
      if ((await this.#update(oldest.ts, this.#ttlSeconds, timeoutMs, isKeepAlive)) <= oldest.ts) {
        this.#heldTs = oldest.ts;
        return;
      }
      // The safe point has passed that hold, so PD has ignored it. The younger ones must not be lost with it.
      this.#holds.delete(oldest);
    }
  }

  async #release(removes: boolean): Promise<void> {
    this.#holds.clear();
    this.#renewAfter(undefined);
    this.#forgetCore();
    this.#sending?.abort();
    if (removes && this.#sending !== undefined && !this.#core.destroyed.aborted) {
      // If PD cannot be reached, the safe point expires.
      await this.#update(0n, 0, PD_TRY_TIMEOUT_MS, false).catch(() => {});
    }
    this.#core.holds.delete(this);
  }

  /** Returns the lowest timestamp that PD now keeps for any service. */
  async #update(ts: bigint, ttlSeconds: number, timeoutMs: number, isKeepAlive: boolean): Promise<bigint> {
    const { pd } = this.#core;
    const request = {
      header: pd.header(),
      serviceId: utf8(this.#name),
      TTL: String(ttlSeconds),
      safePoint: String(ts),
    };
    const { header, minSafePoint } = await pd.call(pdMethods.updateServiceGCSafePoint, request, {
      timeoutMs,
      isKeepAlive,
      signal: ttlSeconds > 0 ? this.#sending?.signal : undefined,
    });
    if (header?.error !== undefined && header.error.type !== 0) {
      throw new ServerRefusedError(`PD refused the safe point of a snapshot: ${header.error.message}`);
    }
    return BigInt(minSafePoint);
  }
}
