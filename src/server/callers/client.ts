/** The other end of one stream or one unary call. */
import type { Transfer } from '../../base/stall-monitor.ts';
import { MIB } from '../../base/units.ts';
import type { Caller, CallerRole, ServerCall } from '../../env/net.ts';
import { type Account, Subaccount } from './account.ts';

/** A client that can ask for fewer keys is told to do so above this size, so that its replies hold less memory. */
export const SPLIT_READ_BYTES: number = 16 * MIB;

/** What a store can do to the stream or the call. */
export interface Transport {
  /** Breaks it, and drops what has not been sent. */
  abort(reason: string): void;
  /** Stops or continues the delivery of requests. */
  setPaused?(isPaused: boolean): void;
}

export class Client implements Transfer {
  readonly account: Account;
  readonly subaccount: Subaccount;
  /** It is the same for all streams and calls of one SDK client, or of one connection of another client. */
  readonly id: string;
  /** Whether the client asks for fewer keys after a read was refused as too large. */
  readonly splitsReads: boolean;
  readonly role: CallerRole | undefined;
  readonly caller: Caller | undefined;
  readonly transport: Transport;
  /** The number of its calls that have not started. */
  queued = 0;
  /** The number of its messages that wait to be decoded. */
  undecoded = 0;
  /** The memory of its requests and replies. */
  heldBytes = 0;
  readonly #call: ServerCall;
  #openCalls = 0;
  #isPaused = false;
  #isGone = false;
  #listeners: Set<() => void> | undefined;

  constructor(account: Account, call: ServerCall, sdkId: string | undefined, transport: Transport) {
    this.account = account;
    this.id = sdkId ?? call.peer;
    this.splitsReads = sdkId !== undefined;
    this.role = call.role;
    this.caller = call.caller;
    this.transport = transport;
    this.#call = call;
    this.subaccount = account.subaccounts.getOrInsertComputed(this.id, () => new Subaccount());
    this.subaccount.clients.add(this);
  }

  get isGone(): boolean {
    return this.#isGone;
  }

  /** Why no more work may start for this client, if none may. Check it again after a wait. */
  get stopReason(): string | undefined {
    if (this.#isGone) {
      return 'the client has disconnected';
    }
    return this.caller?.isEvicted === true ? 'the rights of this connection have changed' : undefined;
  }

  setPaused(isPaused: boolean): void {
    if (isPaused !== this.#isPaused) {
      this.#isPaused = isPaused;
      this.transport.setPaused?.(isPaused);
    }
  }

  progress(): number | undefined {
    return this.#call.sendProgress?.();
  }

  drop(reason: string): void {
    this.transport.abort(reason);
    // The status of a gRPC stream would wait for the bytes that the client does not read.
    this.#call.abort?.();
  }

  /** Counts a call that begins (1), or whose reply has been sent (-1). */
  countCall(change: 1 | -1): void {
    this.#openCalls += change;
    this.#leaveIfDone();
  }

  /** Calls the listener when the client goes, unless the returned function is called first. */
  onGone(listener: () => void): () => void {
    const listeners = (this.#listeners ??= new Set());
    listeners.add(listener);
    return () => void listeners.delete(listener);
  }

  /** Call this when the stream or the call has ended. The client's remaining work then stops. It is idempotent. */
  close(): void {
    if (!this.#isGone) {
      this.#isGone = true;
      this.#leaveIfDone();
      this.#listeners?.forEach((listener) => listener());
    }
  }

  #leaveIfDone(): void {
    const { clients } = this.subaccount;
    if (this.#isGone && this.#openCalls === 0 && clients.delete(this) && clients.size === 0) {
      this.account.subaccounts.delete(this.id);
    }
  }
}
