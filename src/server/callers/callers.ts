/**
 * Shares a store among its callers; the file to read first. A caller is a certificate's name with TLS, and otherwise a client.
 * Each client of a caller has its own share of the memory and the scan streams, because a frozen process keeps what it holds.
 *
 * ```text
 * request ─► request-memory.ts ─► ticket.ts ─► scheduler.ts ──────► handler ─► reply sent ─► the ticket is closed
 *                                                                      │ ▲
 *                          storage/metered-engine.ts: each page waits for scheduler.ts, and for reply-memory.ts
 * ```
 */
import { hasClientShare } from '../../base/fair-share.ts';
import { type Holding, StallMonitor } from '../../base/stall-monitor.ts';
import type { Clock } from '../../env/clock.ts';
import type { ServerCall } from '../../env/net.ts';
import { CLIENT_ID_METADATA } from '../../rpc/client-id.ts';
import { type CallerLimits, callerLimits } from '../memory-budget.ts';
import { Account, type Subaccount } from './account.ts';
import { Client, type Transport } from './client.ts';
import { ReplyMemory } from './reply-memory.ts';
import { RequestMemory } from './request-memory.ts';
import { Scheduler } from './scheduler.ts';

/** Each scan stream pins what the engine would otherwise free. A lone client can have half of them. */
export const SCAN_STREAMS_MAX = 512;
/** An unused account is kept for this long, so that administrators also see short-lived callers. */
const KEPT_MS = 60_000;
const IDLE_ACCOUNTS_MAX = 1_024;
const NAME_CHARS_MAX = 96;

/** An administrator could take any name anyway, and the servers share such a certificate. So its clients are told apart. */
function nameOf({ caller, peer }: ServerCall, sdkId: string | undefined): string {
  if (caller === undefined) {
    return sdkId ?? peer;
  }
  return caller.role === 'admin' ? `${caller.name} (${sdkId ?? peer})` : caller.name;
}

export class Callers {
  readonly clock: Clock;
  readonly limits: CallerLimits;
  readonly scheduler: Scheduler;
  readonly requests: RequestMemory;
  readonly replies: ReplyMemory;
  readonly #accounts = new Map<string, Account>();
  #sweepAtCount = IDLE_ACCOUNTS_MAX;
  #scanStreams = 0;

  constructor(clock: Clock, limits: CallerLimits = callerLimits(0)) {
    this.clock = clock;
    this.limits = limits;
    this.scheduler = new Scheduler(clock);
    const stalls = new StallMonitor<Subaccount>({
      capacityBytes: Math.min(limits.requestBytes, limits.replyBytes),
      holdings: () => this.#holdings(),
      waiting: () => this.replies.waiting(),
      setTimer: (delayMs, callback) => void clock.setTimer(delayMs, callback, 'caller-stalls'),
    });
    this.requests = new RequestMemory(this.scheduler, limits.requestBytes, stalls);
    this.replies = new ReplyMemory(clock, limits.replyBytes, stalls);
  }

  /** Returns the callers that are connected or were recently. */
  accounts(): readonly Account[] {
    this.#sweep(KEPT_MS);
    return [...this.#accounts.values()];
  }

  /** The result must be closed when the stream or the call ends. */
  connect(call: ServerCall, transport: Transport): Client {
    const sdkId = call.metadata[CLIENT_ID_METADATA]?.substring(0, NAME_CHARS_MAX).replace(/[^!-~]/g, '_');
    const name = nameOf(call, sdkId);
    let account = this.#accounts.get(name);
    if (account === undefined) {
      if (this.#accounts.size >= this.#sweepAtCount) {
        this.#sweep(0);
        this.#sweepAtCount = this.#accounts.size + IDLE_ACCOUNTS_MAX;
      }
      account = new Account(name, this.scheduler.newFlow(), this.clock.monoMs());
      this.#accounts.set(name, account);
    }
    return new Client(account, call, sdkId, transport);
  }

  /** Takes a slot until the client goes. Returns false if it has no share left. */
  takeScanStream(client: Client): boolean {
    const { account, subaccount } = client;
    const count = (change: number): void => {
      account.scanStreams += change;
      subaccount.scanStreams += change;
      this.#scanStreams += change;
    };
    if (!hasClientShare(subaccount.scanStreams, account.scanStreams, this.#scanStreams, SCAN_STREAMS_MAX)) {
      account.refusals++;
      return false;
    }
    count(1);
    client.onGone(() => count(-1));
    return true;
  }

  #holdings(): Holding<Subaccount>[] {
    return [...this.#accounts.values()]
      .flatMap(({ subaccounts }) => [...subaccounts.values()])
      .flatMap((owner) => [...owner.clients].map((client) => ({ transfer: client, owner, bytes: client.heldBytes })));
  }

  #sweep(keptMs: number): void {
    const nowMs = this.clock.monoMs();
    for (const { name, subaccounts, openCalls, lastCallMs } of this.#accounts.values()) {
      if (subaccounts.size + openCalls === 0 && nowMs - lastCallMs >= keptMs) {
        this.#accounts.delete(name);
      }
    }
  }
}
