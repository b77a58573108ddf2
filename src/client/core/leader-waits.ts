/**
 * Learns the result of an election as soon as there is one. For each region without a reachable leader, the client sends one request
 * that a follower holds until it knows a new leader. The answer ends the backoff of all calls to that region.
 *
 * The calls themselves are not held, because a write that is in flight at its deadline has an unknown outcome. They keep their own
 * retries, so nothing is lost if the follower is cut off, or runs a version that answers immediately.
 */
import type { StoreId } from '../../base/ids.ts';
import type { RegionError } from '../../codec/region-error.ts';
import type { Clock } from '../../env/clock.ts';
import { withinTime } from '../../env/time-limit.ts';
import { isVoterRole, type Peer } from '../../meta/region.ts';
import type { CallKind } from './call-kind.ts';
import { Call } from './call.ts';
import type { ChannelPool } from './channel-pool.ts';
import { LEADER_WAIT_INTERVAL_MS, LEADER_WAIT_TIMEOUT_MS } from './defaults.ts';
import type { CachedRegion } from './region-cache.ts';
import { batched } from './wire.ts';

/** How long the request waits for the probes of stores that were down when the client last needed them. */
const RECHECK_MS = 150;

interface Question {
  readonly entry: CachedRegion;
  readonly unreachableStores: StoreId[];
}

/** The router does not retry this call, and passes a refusal on as its answer. */
export const LEADER_WAIT: CallKind<Question, undefined> = {
  method: '/braid.data.v1/leaderWait',
  isWrite: false,
  isLongPoll: true,
  routingKey: ({ entry }) => entry.region.range.start,
  avoids: ({ unreachableStores }, store) => unreachableStores.includes(store),
  payloadBytes: () => 0,
  describe: ({ entry }) => `the wait for a leader of region ${entry.region.id}`,
  ...batched(
    'BraidGet',
    ({ unreachableStores }: Question, context) => ({
      context: { ...context, replicaRead: false },
      keys: [],
      leaderWait: { unreachableStores },
    }),
    () => undefined,
  ),
};

function leaderOf(refusal: RegionError | undefined, asked: Peer | undefined): Peer | undefined {
  if (refusal?.type === 'not-leader') {
    return refusal.leader;
  }
  // A replica checks its leadership before the epoch.
  return refusal === undefined || refusal.type === 'epoch-not-match' ? asked : undefined;
}

interface Wait {
  readonly startMs: number;
  /** It is undefined when the request has ended. */
  listeners: Map<object, (leader: Peer) => void> | undefined;
}

export class LeaderWaits {
  readonly #clock: Clock;
  readonly #pool: ChannelPool;
  readonly #start: (call: Call) => void;
  readonly #waits = new WeakMap<CachedRegion, Wait>();
  readonly #stopped = new AbortController();

  constructor(clock: Clock, pool: ChannelPool, start: (call: Call) => void) {
    this.#clock = clock;
    this.#pool = pool;
    this.#start = start;
  }

  /**
   * Calls `onElected` if the region soon has a leader on a reachable store. That leader is in the cache by then.
   * @param lost the store of the old leader, if it is known
   * @param waiter a later listener of the same waiter replaces this one
   */
  add(entry: CachedRegion, lost: StoreId | undefined, waiter: object, onElected: (leader: Peer) => void): void {
    const startMs = this.#clock.monoMs();
    const last = this.#waits.get(entry);
    if (last !== undefined && (last.listeners !== undefined || startMs < last.startMs + LEADER_WAIT_INTERVAL_MS)) {
      last.listeners?.set(waiter, onElected);
      return;
    }
    const listeners = new Map([[waiter, onElected]]);
    const wait: Wait = { startMs, listeners };
    this.#waits.set(entry, wait);
    void this.#ask(entry, lost).then((leader) => {
      wait.listeners = undefined;
      if (leader !== undefined && leader.storeId !== lost && this.#pool.isAvailable(leader.storeId)) {
        entry.leader = leader;
        listeners.forEach((listener) => listener(leader));
      }
    });
  }

  stop(): void {
    this.#stopped.abort();
  }

  async #ask(entry: CachedRegion, lost: StoreId | undefined): Promise<Peer | undefined> {
    const { signal } = this.#stopped;
    const others = entry.region.peers.flatMap(({ storeId, role }) =>
      storeId !== lost && isVoterRole(role) ? storeId : [],
    );
    const recheck = () => Promise.all(others.map((store) => this.#pool.conn(store).recheck()));
    await withinTime(this.#clock, RECHECK_MS, [signal], recheck).catch(() => {});
    const down = others.filter((store) => !this.#pool.isAvailable(store));
    if (signal.aborted || !entry.inCache || down.length === others.length) {
      return undefined;
    }
    const question = { entry, unreachableStores: down.concat(lost ?? []) };
    const timeoutMs = LEADER_WAIT_TIMEOUT_MS;
    const limits = { dueMs: this.#clock.monoMs() + timeoutMs, timeoutMs, signal: undefined, read: 'follower' } as const;
    return new Promise((resolve) => {
      const onAnswer = (answer: unknown): void => resolve(leaderOf(answer as RegionError | undefined, call.peer));
      const call: Call = new Call(LEADER_WAIT, question, limits, onAnswer, () => resolve(undefined));
      this.#start(call);
    });
  }
}
