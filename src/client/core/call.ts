/**
 * One call in progress: its route, its phase and its deadline. The request router owns its lifecycle. A store connection only
 * moves it from `queued` to `in-flight`.
 */
import { escapeKey } from '../../base/bytes.ts';
import type { Peer } from '../../meta/region.ts';
import type { CallKind } from './call-kind.ts';
import type { CallPhase } from './errors.ts';
import type { CachedRegion } from './region-cache.ts';
import type { StoreConn } from './store-conn.ts';
import type { WheelItem } from './timer-wheel.ts';
import type { TimerId } from '../../env/clock.ts';
import type { Scope } from './trace.ts';
import type { MaintenancePolicy } from './maintenance-policy.ts';

export type ReadMode = 'leader' | 'follower';

/** Printed length of a key in messages. */
const KEY_TEXT_MAX = 48;

/** What bounds one call. */
export interface CallLimits {
  /** Moment on the monotonic clock, ms. */
  readonly dueMs: number;
  /** What the caller asked for, for messages. */
  readonly timeoutMs: number;
  readonly signal: AbortSignal | undefined;
  readonly read: ReadMode;
  readonly policy?: MaintenancePolicy;
}

export class Call implements WheelItem {
  readonly kind: CallKind;
  readonly args: unknown;
  readonly isWrite: boolean;
  /** What the caller asked for; the deadline is `dueMs`. */
  readonly timeoutMs: number;
  readonly signal: AbortSignal | undefined;
  readonly policy: MaintenancePolicy | undefined;
  /** Decided afresh when a follower refuses. */
  read: ReadMode;
  /** Called once with the answer and the region it came from. What it throws becomes the call's error. */
  readonly onAnswer: (answer: unknown, entry: CachedRegion) => void;
  readonly onError: (error: unknown) => void;

  phase: CallPhase | 'done' = 'routing';
  entry: CachedRegion | undefined;
  peer: Peer | undefined;
  /** Rotation of the region entry when it was routed; tells late refusals from news. */
  rotation = 0;
  conn: StoreConn | undefined;
  requestId = 0;
  /** When it was handed to the connection last, ms on the monotonic clock. */
  sentMs = 0;
  /** Tries that ended in a refusal or a failure. */
  attempts = 0;
  /** Exponent of the next delay. */
  backoffs = 0;
  /** Retries without delay in a row. */
  immediate = 0;
  /** Only while somebody listens. */
  scope: Scope | undefined = undefined;
  /** Why the last try failed. */
  cause: unknown = undefined;
  backoffTimer: TimerId | undefined;
  /** Stops listening to the caller's signal. */
  forgetSignal: (() => void) | undefined;

  dueMs: number;
  wheelSlot = -1;
  wheelPrevious: WheelItem | undefined = undefined;
  wheelNext: WheelItem | undefined = undefined;

  constructor(
    kind: CallKind,
    args: unknown,
    limits: CallLimits,
    onAnswer: (answer: unknown, entry: CachedRegion) => void,
    onError: (error: unknown) => void,
  ) {
    this.kind = kind;
    this.args = args;
    this.isWrite = kind.isWrite;
    this.dueMs = limits.dueMs;
    this.policy = limits.policy;
    this.timeoutMs = limits.timeoutMs;
    this.signal = limits.signal;
    this.read = this.isWrite ? 'leader' : limits.read;
    this.onAnswer = onAnswer;
    this.onError = onError;
    this.entry = undefined;
    this.peer = undefined;
    this.conn = undefined;
    this.backoffTimer = undefined;
    this.forgetSignal = undefined;
  }

  /** Describes the call for error messages. */
  describe(): string {
    return this.kind.describe(this.args);
  }

  /** Where the last try went, for error messages. */
  where(): string {
    if (this.entry === undefined) {
      return 'no region found yet';
    }
    const store = this.peer === undefined ? 'no reachable store' : `store ${this.peer.storeId}`;
    return `region ${this.entry.region.id} at ${store}`;
  }
}

/** A key as error messages print it. */
export function keyText(key: Uint8Array): string {
  if (key.length === 0) {
    return 'the empty key';
  }
  const text = escapeKey(key.subarray(0, KEY_TEXT_MAX));
  return key.length > KEY_TEXT_MAX ? `"${text}…" (${key.length} bytes)` : `"${text}"`;
}
