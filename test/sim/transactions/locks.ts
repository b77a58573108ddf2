/**
 * Histories of the profile `locks`: clients take one lock under the faults of the profile `transactions`, and are also paused, cut
 * off from time, and given wrong wall clocks. The checkers of jepsen-lite judge their guarded writes and their increments (TX5).
 *
 *   K1  When a lock is granted, the signals of all earlier holders have aborted, unless their monotonic clocks were stopped.
 *   K2  Tokens increase in the order of the grants.
 *   K3  In a healthy cluster, a dead leader is replaced within its TTL plus a second, and an observer sees its successor.
 *   K4  The keys of a lease outlive the TTL while their owner is alive, and expire together after its death.
 */
import { appendUnderLock, type Holder, readList } from '../../../jepsen-lite/workloads/locks/holder.ts';
import type { Lock } from '../../../src/client/coordination/lock.ts';
import { utf8Codec } from '../../../src/client/kv/codecs.ts';
import { sleep } from '../../../src/env/clock.ts';
import type { Rng } from '../../../src/env/rng.ts';
import type { SimCase } from '../case.ts';
import type { ClientProcess } from '../full-cluster.ts';
import type { RunResult } from '../run-result.ts';
import { WorldError } from '../world-error.ts';
import type { RunOptions } from '../world.ts';
import { drawTxnCase, type KeyGroup } from './case.ts';
import { TxnWorld } from './world.ts';

const TTL_MS = 1_000;
const LIMIT_MS = 60_000;
/** These keys are among the split points of every case. */
const [LOCK_KEY, LIST_KEY, COUNTER_KEY] = ['m00', 'm01', 'm02'];
const GROUP: KeyGroup = { prefix: 'm0', workload: 'append', plainShare: 0 };

export function drawLockCase(seed: number): SimCase {
  const { config, schedule } = drawTxnCase(seed, 7_000);
  // A holder needs a calm moment to overtake a paused one. Cluster time follows the majority of the wall clocks, so only one jumps.
  const faults = schedule.filter(({ kind }, i) => kind !== 'wall-jump' && (kind === 'merge' || i % 2 === 0));
  const jumps = schedule.slice(seed % 8, (seed % 8) + 1).map((action) => ({ ...action, kind: 'wall-jump' as const }));
  return {
    seed,
    profile: 'locks',
    config: { ...config, transactions: { ...config.transactions!, isWatched: false, lateWatchMs: undefined } },
    schedule: [...faults, ...jumps],
  };
}

class LockWorld extends TxnWorld {
  /** The newest lock of each client whose clock runs. */
  readonly #held = new Map<ClientProcess, Lock>();
  #token = 0n;

  protected override async work(n: number): Promise<void> {
    const { cluster } = this;
    const rng = cluster.rng.fork(`client-${n}`);
    let client: ClientProcess | undefined;
    for (let lives = 0; !this.isOver; await this.sleep(rng.below(150))) {
      if (client === undefined || !cluster.clients.has(client)) {
        client = await cluster.connect(`client-${n}-${++lives}`, { timeoutMs: 1_500, lazy: true });
      }
      client.host.clock.jumpWall(rng.below(600_000) - 300_000);
      await Promise.race([this.#step(client, rng), client.died.catch(() => undefined)]);
    }
    client?.kill();
  }

  async #step(client: ClientProcess, rng: Rng): Promise<unknown> {
    const holder = this.#holderOf(client, rng);
    if (rng.chance(0.2)) {
      return holder.record({ f: 'increment', key: COUNTER_KEY, by: 1 }, async () => {
        const db = client.braid;
        await (rng.chance(0.5) ? db.increment(COUNTER_KEY) : db.transaction((tx) => tx.increment(COUNTER_KEY)));
        return { f: 'done' };
      });
    }
    if (rng.chance(0.2)) {
      // Two contenders share the connection. Stopping its clock could grant the second one a lock that has expired.
      const brief = { ...holder, work: () => Promise.resolve() };
      return Promise.all([appendUnderLock(brief), appendUnderLock(brief)]);
    }
    return rng.chance(0.1) ? readList(holder) : appendUnderLock(holder);
  }

  #holderOf(client: ClientProcess, rng: Rng): Holder {
    const { clock } = client.host;
    return {
      ...this.actorOf(client, GROUP, rng),
      lockKey: LOCK_KEY,
      listKey: LIST_KEY,
      ttlMs: TTL_MS,
      onAcquired: (lock) => this.#noteGrant(client, lock),
      work: () => {
        const forMs = TTL_MS * (0.5 + 1.5 * rng.float());
        const how = rng.chance(0.3) ? rng.pick(['stall', 'suspend', 'work'] as const) : undefined;
        if (how === 'suspend') {
          this.#held.delete(client);
        }
        if (how === 'stall' || how === 'suspend') {
          this.count(`holder ${how}s`);
          clock[how](forMs);
        }
        return sleep(clock, how === 'work' ? forMs : 1, 'work');
      },
    };
  }

  #noteGrant(client: ClientProcess, lock: Lock): void {
    for (const [other, { signal, token }] of this.#held) {
      if (this.cluster.clients.has(other) && !signal.aborted) {
        throw new WorldError('K1', `${client.name} gets token ${lock.token} while ${other.name} holds token ${token}`);
      }
    }
    if (lock.token <= this.#token) {
      throw new WorldError('K2', `${client.name} gets token ${lock.token} after token ${this.#token}`);
    }
    this.#token = lock.token;
    this.#held.set(client, lock);
    this.countCheck('locks granted');
  }

  protected override async readAll(client: ClientProcess): Promise<void> {
    const db = client.braid.with({ timeoutMs: LIMIT_MS });
    const holder = { ...this.#holderOf(client, this.cluster.rng.fork('reader')), db };
    const count = await holder.record({ f: 'read-counter', key: COUNTER_KEY }, async () => ({
      f: 'count',
      count: Number((await db.withCodec({ value: utf8Codec }).get(COUNTER_KEY)) ?? 0),
    }));
    if (count === undefined || (await readList(holder)) === undefined) {
      throw new WorldError('liveness', `the last reads fail\n${this.cluster.describe()}`);
    }
  }

  override async finish(): Promise<void> {
    await this.converge();
    await this.pump(this.#replaceDeadLeader(), LIMIT_MS, 'replacing a dead leader');
    await super.finish();
  }

  async #replaceDeadLeader(): Promise<void> {
    const { cluster } = this;
    const ttlMs = 2 * TTL_MS;
    const [first, second] = [await cluster.connect('first'), await cluster.connect('second')];
    const election = second.braid.withCodec({ value: utf8Codec }).election(LOCK_KEY);
    this.#noteGrant(first, await first.braid.election(LOCK_KEY).campaign('first', { ttlMs }));
    const leased = ['a-leased', 'z-leased'];
    const lease = await first.braid.lease({ ttlMs });
    await Promise.all(leased.map((key) => lease.put(key, 'first')));
    const observed = election.observe();
    const seen = [(await observed.next()).value?.value];
    const elected = election.campaign('second').then((lock) => this.#noteGrant(second, lock));
    await this.sleep(ttlMs + cluster.rng.fork('death').below(TTL_MS));
    const countLeased = async () => (await second.braid.getMany(leased)).filter((value) => value !== undefined).length;
    const whileAlive = await countLeased();
    first.kill();
    const diedMs = cluster.scheduler.nowMs;
    await elected;
    const tookMs = cluster.scheduler.nowMs - diedMs;
    seen.push((await observed.next()).value?.value ?? (await observed.next()).value?.value);
    if (tookMs > ttlMs + 1_000 || seen.join() !== 'first,second') {
      throw new WorldError('K3', `the leader was replaced after ${tookMs} ms, and the observer saw ${seen.join()}`);
    }
    await this.sleep(ttlMs + 1_000 - tookMs);
    const afterDeath = await countLeased();
    if (whileAlive !== leased.length || afterDeath !== 0) {
      throw new WorldError(
        'K4',
        `the lease had ${whileAlive} keys while its owner lived, and ${afterDeath} afterwards`,
      );
    }
    await observed.return();
    await second.braid.close();
    second.kill();
  }
}

export const runLocks = (simCase: SimCase, options: RunOptions = {}): Promise<RunResult> =>
  new LockWorld(simCase, options).runToResult();
