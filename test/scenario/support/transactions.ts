/** Lets a script play PD and the clients of transactions: it gives out the timestamps, and sends each request itself. */
import { EMPTY_BYTES, fromUtf8, utf8 } from '../../../src/base/bytes.ts';
import { FULL_RANGE, type KeyRange } from '../../../src/base/key-range.ts';
import type { WriteOp } from '../../../src/codec/command.ts';
import type { TxnCallOptions, TxnRequest, TxnResponse } from '../../../src/codec/txn-request.ts';
import { RegionAccess } from '../../../src/kv/region-access.ts';
import { PlainReads } from '../../../src/kv/txn/plain-reads.ts';
import { TxnAccess } from '../../../src/kv/txn/txn-access.ts';
import type { RegionRefusal, TxnAccessOptions } from '../../../src/kv/txn/txn-backend.ts';
import { laterTs, tsAt, tsMs } from '../../../src/meta/timestamp.ts';
import { LATEST_TS, type LockInfo } from '../../../src/meta/txn.ts';
import type { RequestHeader } from '../../../src/region/messages.ts';
import { NO_TXN_SERVICES } from '../../../src/region/txn/services.ts';
import { WALL_START_MS } from '../../sim/sim-clock.ts';
import { checkStatus, prewrite } from '../../support/txn-requests.ts';
import type { Scenario } from './scenario.ts';
import { watchedBackend } from '../../sim/transactions/front.ts';
import { metered } from '../../support/call-options.ts';

const ATTEMPTS_MAX = 400;

export interface HeldTimestamps {
  /** The first timestamp of each answer that is held. */
  readonly given: bigint[];
  release(): void;
}

export class Transactions {
  safePoints = { safePoint: 0n, outcomeSafePoint: 0n };
  /** How far the timestamps are ahead of the cluster time, as they are after PD's leader has changed. */
  aheadMs = 0;
  /** While it is false, stores cannot convert timestamps to cluster time. */
  hasTimeline = true;
  /** While it is false, conditional writes use the time of their store. */
  isTimelineFetched = false;
  readonly #s: Scenario;
  #lastTs = 0n;
  #held: { readonly given: bigint[]; readonly answers: (() => void)[] } | undefined;

  constructor(s: Scenario) {
    this.#s = s;
    s.cluster.txnOf = (store) => ({
      ...NO_TXN_SERVICES,
      times: {
        ...NO_TXN_SERVICES.times,
        isFetched: this.isTimelineFetched,
        known: (ts) => (this.hasTimeline ? tsMs(ts) : undefined),
      },
      timestamps: (count) => this.#answer(store, count),
      safePoints: () => Promise.resolve(this.safePoints),
      resolver: { resolve: (locks, isForced) => this.#resolve(locks, isForced) },
    });
  }

  /** Returns the first of `count` new timestamps. */
  ts(count = 1): bigint {
    const { cluster, invariants } = this.#s;
    const first = laterTs(this.#lastTs + 1n, tsAt(WALL_START_MS + cluster.scheduler.nowMs + this.aheadMs));
    this.#lastTs = first + BigInt(count - 1);
    invariants.model.txn.ledger.issuedTs = this.#lastTs;
    return first;
  }

  /** Stores are given their timestamps at once, but the answers arrive only after `release`. */
  holdTimestamps(): HeldTimestamps {
    const held = { given: [] as bigint[], answers: [] as (() => void)[] };
    this.#held = held;
    return { given: held.given, release: () => held.answers.splice(0).forEach((answer) => answer()) };
  }

  /** Only the next answer is held. */
  #answer(store: number, count: number): Promise<bigint> {
    const first = this.ts(count);
    const held = this.#held;
    this.#held = undefined;
    const { clock } = this.#s.cluster.machine(store);
    return new Promise((resolve) => {
      const answer = (): void => void clock.setTimer(1, () => resolve(first), 'timestamps');
      held?.given.push(first);
      if (held === undefined) {
        answer();
      } else {
        held.answers.push(answer);
      }
    });
  }

  /** Returns the store and header for the region of a key, or undefined while the region has no leader. */
  #route(key: string, store?: number): { options: TxnAccessOptions; header: RequestHeader } | undefined {
    const { cluster } = this.#s;
    const region = cluster.regionOf(key);
    const id = store ?? (region && cluster.leaderStore(region.id));
    if (region === undefined || id === undefined) {
      return undefined;
    }
    const { clock, engine } = cluster.machine(id);
    const backend = cluster.store(id);
    const peerId = region.peers.find(({ storeId }) => storeId === id)!.id;
    return {
      header: { regionId: region.id, epoch: region.epoch, peerId, term: 0, deadlineMonoMs: clock.monoMs() + 5_000 },
      options: {
        identity: { storeId: id },
        engine: metered(engine!, clock),
        clock,
        backend,
        cluster: backend.cluster,
        enableTtl: true,
        keySizeMaxBytes: 4096,
        onDamage: (error) => {
          throw error;
        },
      },
    };
  }

  /** Sends the request once, without letting time pass. */
  ask<Request extends TxnRequest>(
    key: string,
    request: Request,
    { store, ...more }: TxnCallOptions & { store?: number } = {},
  ): Promise<TxnResponse<Request> | RegionRefusal> {
    const route = this.#route(key, store);
    return route === undefined
      ? Promise.resolve({ type: 'refused', error: { type: 'stale-command' } })
      : watchedBackend(new TxnAccess(route.options), this.#s.invariants, () => undefined).run(
          route.options.engine,
          route.header,
          request,
          more,
        );
  }

  /** Repeats the request until the region of the key answers it. */
  async must<Request extends TxnRequest>(
    key: string,
    request: Request,
    options: TxnCallOptions = {},
  ): Promise<TxnResponse<Request>> {
    const { cluster } = this.#s;
    let last: unknown;
    for (let i = 0; i < ATTEMPTS_MAX; i++) {
      const response = await cluster.run(this.ask(key, request, options));
      if (response.type !== 'refused') {
        return response;
      }
      last = response;
      await cluster.advance(50);
    }
    throw new Error(
      `${request.type} at ${key} was always refused: ${JSON.stringify(last, (_, v: unknown) => (typeof v === 'bigint' ? `${v}` : v))}`,
    );
  }

  /** Makes the regions of the keys versioned, and waits until their leaders know it. */
  async enable(...keys: string[]): Promise<void> {
    for (const key of keys) {
      await this.must(key, { type: 'versioning', enables: true });
    }
  }

  /** Returns the value at the timestamp, or the type of the error. */
  async get(key: string, ts: bigint, options: TxnCallOptions = {}): Promise<string | undefined> {
    return shown(await this.must(key, { type: 'get', keys: [utf8(key)], ts }, options));
  }

  /** Returns `key=value` for the keys of the range in the region of its start. */
  async scan(ts: bigint, range: KeyRange = FULL_RANGE, reverse = false, limit = 10_000): Promise<string[]> {
    const request = { type: 'scan', range, ts, reverse, limit, maxBytes: Infinity, keysOnly: false } as const;
    const response = await this.must(fromUtf8(range.start), request);
    return response.type === 'failed'
      ? response.errors.map(({ type }) => type)
      : response.entries.map(({ key, found, error }) => `${fromUtf8(key)}=${error?.type ?? fromUtf8(found!.value)}`);
  }

  /** Commits in one phase, and returns the commit timestamp. */
  async write(writes: Record<string, string | undefined>, startTs: bigint = this.ts()): Promise<bigint> {
    const response = await this.must(Object.keys(writes)[0]!, prewrite(startTs, writes, { isOnePhase: true }));
    if (response.type === 'failed') {
      throw new Error(`the transaction failed: ${response.errors[0]?.type}`);
    }
    Object.entries(writes).forEach(([key, value]) => this.#s.expectRow(key, value));
    return response.onePhaseCommitTs;
  }

  /** Sends a plain write once, and returns `ok` or the type of the region error. */
  plainWrite(key: string, op: WriteOp): Promise<string> {
    const { options, header } = this.#route(key)!;
    return new Promise((resolve) =>
      options.backend.write({
        header,
        ops: [op],
        respond: (outcome) => resolve(outcome.type === 'ok' ? 'ok' : outcome.error.type),
      }),
    );
  }

  /** Sends a plain get once, and returns the values or the type of the region error. */
  plainGet(...keys: [string, ...string[]]): Promise<string> {
    const { options, header } = this.#route(keys[0])!;
    return new Promise((resolve) =>
      new RegionAccess(options, options.engine).get(
        header,
        false,
        keys.map(utf8),
        (error) => resolve(error.type),
        (values) => resolve(values.map((found) => (found === undefined ? 'absent' : fromUtf8(found.value))).join()),
      ),
    );
  }

  /** Reads one page of a plain scan that wants one entry and continues at a timestamp. */
  async plainPage(
    start: string,
    end: string,
    ts: bigint,
    reverse = false,
  ): Promise<{ keys: string[]; isLast: boolean }> {
    const { options, header } = this.#route(start)!;
    const range = { start: utf8(start), end: utf8(end) };
    const page = new PlainReads(options, options.engine).page(header, range, { limit: 1, maxBytes: 1024, reverse }, ts);
    const { entries, last } = await this.#s.cluster.run(page);
    return { keys: entries.map(([key]) => fromUtf8(key)), isLast: last === undefined };
  }

  /** Takes the safe points through the whole key space, as the collection's walk does. Returns whether no key was left out. */
  async walk(): Promise<boolean> {
    const { cluster } = this.#s;
    const request = { type: 'collect', ...this.safePoints } as const;
    let isWhole = true;
    let key = EMPTY_BYTES;
    do {
      const response = await cluster.run(this.ask(fromUtf8(key), request));
      isWhole &&= response.type === 'versioning-state';
      key = response.type === 'versioning-state' ? response.range.end : this.#s.regionAt(fromUtf8(key)).range.end;
    } while (key.length > 0);
    return isWhole;
  }

  /** Moves the safe point to the present, and the outcome safe point too if the walk is complete, as PD does. */
  async collect(): Promise<boolean> {
    await this.#s.cluster.advance(300);
    this.safePoints = { ...this.safePoints, safePoint: this.ts() };
    const isWhole = await this.walk();
    if (isWhole) {
      this.safePoints = { ...this.safePoints, outcomeSafePoint: this.safePoints.safePoint };
    }
    return isWhole;
  }

  /** Resolves ordinary locks. The scripts decide async commits themselves. */
  async #resolve(locks: readonly LockInfo[], isForced: boolean): Promise<boolean> {
    const { startTs, primary } = locks[0]!;
    const currentTs = isForced ? LATEST_TS : this.ts();
    const status = await this.ask(
      fromUtf8(primary),
      checkStatus(startTs, fromUtf8(primary), { currentTs, rollsBackIfAbsent: isForced }),
    );
    if (status.type !== 'status' || status.lock !== undefined) {
      return false;
    }
    const resolved = locks.map(({ key }) =>
      this.ask(fromUtf8(key), { type: 'resolve', startTs, commitTs: status.commitTs, keys: [key] }),
    );
    return (await Promise.all(resolved)).every(({ type }) => type === 'done');
  }
}

/** Returns the value that a get has found, or the type of its error. */
export function shown(response: TxnResponse | RegionRefusal): string | undefined {
  if (response.type === 'entries') {
    const [entry] = response.entries;
    return entry && (entry.error?.type ?? fromUtf8(entry.found!.value));
  }
  if (response.type === 'failed') {
    const [error] = response.errors;
    return error?.type === 'abort' ? error.code : error?.type;
  }
  return response.type === 'refused' ? response.error.type : response.type;
}
