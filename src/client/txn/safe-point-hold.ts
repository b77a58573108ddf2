/** Holds PD's safe point back, so that old values are kept and no region is switched off, until the hold is closed. */
import { onAbort } from '../../base/abort.ts';
import { utf8 } from '../../base/bytes.ts';
import { sleep } from '../../env/clock.ts';
import { pdMethods } from '../../rpc/services/pd.ts';
import type { CallLimits } from '../core/call.ts';
import type { ClientCore } from '../core/client-core.ts';
import { PD_TRY_TIMEOUT_MS } from '../core/defaults.ts';
import { briefOf, ServerRefusedError } from '../core/errors.ts';

/** If its client dies, a hold keeps garbage collection back for this long. */
const HOLD_SECONDS = 60;
const RENEWAL_MS = 15_000;

/** Returns the timestamp below which the cluster no longer keeps the history of transactions. */
export async function safePointOf(
  { pd }: ClientCore,
  timeoutMs: number,
  signal: AbortSignal | undefined,
): Promise<bigint> {
  const reply = await pd.call(pdMethods.getGCSafePoint, () => ({ header: pd.header() }), {
    timeoutMs,
    ...(signal === undefined ? {} : { signal }),
  });
  return BigInt(reply.safePoint);
}

/** A service safe point that is renewed until it is closed. */
export class SafePointHold {
  readonly #core: ClientCore;
  /** The safe point stays at or below this timestamp. */
  readonly ts: bigint;
  readonly #closed = new AbortController();
  readonly #forgetCore: () => void;
  #closing: Promise<void> | undefined;

  private constructor(core: ClientCore, ts: bigint) {
    this.#core = core;
    this.ts = ts;
    this.#forgetCore = onAbort(core.destroyed, () => this.#closed.abort());
    core.holds.add(this);
  }

  get isClosed(): boolean {
    return this.#closing !== undefined;
  }

  static async open(core: ClientCore, limits: CallLimits): Promise<SafePointHold> {
    core.requireOpen('snapshot', limits.signal);
    const hold = new SafePointHold(core, await core.timestamps.take(limits));
    try {
      await hold.#update(HOLD_SECONDS, limits.timeoutMs, limits.signal);
    } catch (error) {
      // The request may have arrived. The caller need not wait for its removal.
      void hold.close();
      throw error;
    }
    void hold.#renew();
    return hold;
  }

  close(): Promise<void> {
    this.#closing ??= this.#release();
    return this.#closing;
  }

  async #renew(): Promise<void> {
    const { clock, log } = this.#core.env;
    const { signal } = this.#closed;
    while (!signal.aborted) {
      try {
        await sleep(clock, RENEWAL_MS, 'client-snapshot', signal);
        await this.#update(HOLD_SECONDS, RENEWAL_MS, signal, true);
      } catch (cause) {
        if (!signal.aborted) {
          log.warn({ cause: briefOf(cause) }, 'the safe point of a snapshot could not be renewed');
        }
      }
    }
  }

  async #release(): Promise<void> {
    this.#closed.abort();
    this.#forgetCore();
    if (!this.#core.destroyed.aborted) {
      // If PD cannot be reached, the safe point expires.
      await this.#update(0, PD_TRY_TIMEOUT_MS, undefined).catch(() => {});
    }
    this.#core.holds.delete(this);
  }

  async #update(
    ttlSeconds: number,
    timeoutMs: number,
    signal: AbortSignal | undefined,
    isKeepAlive: boolean = false,
  ): Promise<void> {
    const { pd } = this.#core;
    // PD gives out each timestamp once, so it makes the name unique.
    const request = {
      header: pd.header(),
      serviceId: utf8(`braid-snapshot-${this.ts}`),
      TTL: String(ttlSeconds),
      safePoint: String(this.ts),
    };
    const { header } = await pd.call(pdMethods.updateServiceGCSafePoint, request, {
      timeoutMs,
      isKeepAlive,
      ...(signal === undefined ? {} : { signal }),
    });
    if (header?.error !== undefined && header.error.type !== 0) {
      throw new ServerRefusedError(`PD refused the safe point of a snapshot: ${header.error.message}`);
    }
  }
}
