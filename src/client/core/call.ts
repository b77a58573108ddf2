/**
 * One call in progress: its route, its phase and its deadline. The request router owns its lifecycle. A store connection only
 * moves it from `queued` to `in-flight`.
 */
import { arrayKeyText } from '../../base/array-key-text.ts';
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
import type { StoreId } from '../../base/ids.ts';
import { NO_ITEMS } from '../../base/short-list.ts';

export type ReadMode = 'leader' | 'follower' | 'nearest';

/** The maximum number of key bytes that a message prints. */
const KEY_TEXT_MAX = 48;

/** The limits and options of one call. */
export interface CallLimits {
  /** The deadline on the monotonic clock, in ms. */
  readonly dueMs: number;
  /** The timeout that the caller asked for, which error messages report. */
  readonly timeoutMs: number;
  readonly signal: AbortSignal | undefined;
  readonly read: ReadMode;
  /** The bound of a read with `nearest`. */
  readonly maxStaleMs?: number | undefined;
  readonly policy?: MaintenancePolicy | undefined;
  /** The call is a step of an operation that `close` waits for, so it is accepted while the client drains. */
  readonly isStep?: boolean;
  /** Something expires if the call is late, so it shares neither a connection nor a queue with ordinary calls. */
  readonly isKeepAlive?: boolean;
}

export class Call implements WheelItem {
  readonly kind: CallKind;
  readonly args: unknown;
  readonly isWrite: boolean;
  /** Whether the call may be sent again after an attempt that got no answer. */
  readonly isRepeatable: boolean;
  readonly isStep: boolean;
  readonly isKeepAlive: boolean;
  /** The timeout that the caller asked for. The deadline is `dueMs`. */
  readonly timeoutMs: number;
  readonly signal: AbortSignal | undefined;
  readonly policy: MaintenancePolicy | undefined;
  /** Which replica serves a read. It changes to `leader` when the other replicas have refused the call. */
  read: ReadMode;
  /** It is set if the call began as a read at the nearest replica, to which it returns whenever the leader fails. */
  readonly maxStaleMs: number | undefined;
  /** The call returns to this mode after each backoff, because the replicas may be able to serve it by then. */
  readonly firstRead: ReadMode;
  /** The leader has failed to serve it, or was out of reach. */
  hasTriedLeader = false;
  /** Whether a replica may send this read to the leader although it accepts data of any age. */
  mayAskLeader = false;
  /** The stores whose replicas have refused this read since its last backoff. */
  refusedBy: readonly StoreId[] = NO_ITEMS;
  /** The last refusal of the nearest replica, which names the age of its data. */
  nearestRefusal: unknown = undefined;
  /** Called once with the answer and the region it came from. If it throws, the call fails with that error. */
  readonly onAnswer: (answer: unknown, entry: CachedRegion) => void;
  readonly onError: (error: unknown) => void;

  phase: CallPhase | 'done' = 'routing';
  entry: CachedRegion | undefined;
  peer: Peer | undefined;
  /** The `rotation` of the region entry when the call was routed. It tells outdated refusals from those with new information. */
  rotation = 0;
  conn: StoreConn | undefined;
  requestId = 0;
  /** The time at which the call was last sent, in ms on the monotonic clock. */
  sentMs = 0;
  /** The id, the token and the wall clock time of the last attempt of a write. The id is undefined if the store takes none. */
  writeId: number | undefined = undefined;
  writeToken: number | undefined = undefined;
  sentWallMs = 0;
  /** The number of attempts that ended in a refusal or a failure. */
  attempts = 0;
  /** The exponent of the next backoff delay. */
  backoffs = 0;
  /** The number of consecutive retries without a delay. */
  immediate = 0;
  /** The caller's asynchronous context. It is set only if there is a hook or a telemetry listener. */
  scope: Scope | undefined = undefined;
  /** The reason why the last attempt failed. */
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
    this.isRepeatable = !kind.isWrite || kind.onLost !== undefined;
    this.isStep = limits.isStep === true;
    this.isKeepAlive = limits.isKeepAlive === true;
    this.dueMs = limits.dueMs;
    this.policy = limits.policy;
    this.timeoutMs = limits.timeoutMs;
    this.signal = limits.signal;
    this.read = this.isWrite ? 'leader' : limits.read;
    this.firstRead = this.read;
    this.maxStaleMs = this.read === 'nearest' ? limits.maxStaleMs : undefined;
    this.onAnswer = onAnswer;
    this.onError = onError;
  }

  /** Whether the call can still end with its true result if the answer to its last attempt is given up. */
  get isRecoverable(): boolean {
    return this.isRepeatable || this.writeId !== undefined;
  }

  /** Whether this is a follower read or a nearest read that another replica could serve, and that a store does not hold on purpose. */
  get isReplicaRead(): boolean {
    return this.read !== 'leader' && this.kind.avoids === undefined && this.kind.isLongPoll !== true;
  }

  /** Describes the call for error messages. */
  describe(): string {
    return this.kind.describe(this.args);
  }

  /** Describes where the last attempt was sent, for error messages. */
  where(): string {
    if (this.entry === undefined) {
      return 'no region found yet';
    }
    const store = this.peer === undefined ? 'no reachable store' : `store ${this.peer.storeId}`;
    return `region ${this.entry.region.id} at ${store}`;
  }
}

/** Formats a key for error messages. */
export function keyText(key: Uint8Array): string {
  if (key.length === 0) {
    return 'the empty key';
  }
  const array = key.length <= 2 * KEY_TEXT_MAX ? arrayKeyText(key) : undefined;
  if (array !== undefined) {
    return array;
  }
  const text = escapeKey(key.subarray(0, KEY_TEXT_MAX));
  return key.length > KEY_TEXT_MAX ? `"${text}…" (${key.length} bytes)` : `"${text}"`;
}
