/**
 * Invariant S2: a follower or nearest read neither fails nor is slow while a usable replica exists.
 *
 * While such a read waits, its client asks for the same key again and again with `read: 'leader'`. The leader is usable for as long as
 * all those reads succeed promptly. For a nearest read, a replica is also usable if the client knows it and reaches it, and its data are
 * recent enough. A read is slow if it outlasts that state by more than one backoff and one attempt at each other replica.
 */
import { AppError } from '../../src/base/app-error.ts';
import { utf8 } from '../../src/base/bytes.ts';
import { PROBE_TIMEOUT_MS, REGION_BACKOFF_CAP_MS, STALL_MS } from '../../src/client/core/defaults.ts';
import type { ReadOptions } from '../../src/client/kv/kv-types.ts';
import type { ClientProcess, Machine } from './full-cluster.ts';
import type { FullWorld } from './full-world.ts';
import { WorldError } from './world-error.ts';

const CHOICES: readonly ReadOptions[] = [
  { read: 'follower' },
  { read: 'follower' },
  { read: 'follower' },
  ...[300, 3_000, 60_000, Infinity].map((maxStaleMs) => ({ read: 'nearest', maxStaleMs }) as const),
];
const TIMEOUT_MS = 8_000;
const PAUSE_MS = 150;
/** A read that ends within this time is prompt. It is also the pause between two checks of a read that does not. */
const PROMPT_MS = 100;
/** A follower that lags refuses after this time, or after the length of a lease. */
const REFUSAL_MS = 300;
/** A client gives up on a silent store after this time. */
const SILENCE_MS = STALL_MS + PROBE_TIMEOUT_MS;
/** Covers the tick that a refusal waits for, round trips and a retransmission. */
const ATTEMPT_MS = 250;

type World = Pick<FullWorld, 'cluster' | 'sleep' | 'countCheck'>;

class PromptReads {
  readonly #world: World;
  readonly #client: ClientProcess;

  constructor(world: World, client: ClientProcess) {
    this.#world = world;
    this.#client = client;
  }

  /** A failure shows nothing unless a replica was usable before the read began, so a read that fails is made a second time. */
  async check(key: Uint8Array, options: ReadOptions): Promise<void> {
    const world = this.#world;
    const { scheduler } = world.cluster;
    const attemptsMs = new Map<Machine, number>();
    let usableSinceMs = Infinity;
    let hasApplied = false;
    for (let attempt = 0; attempt < 2; attempt++) {
      const startMs = scheduler.nowMs;
      let outcome: true | AppError | undefined;
      const read = this.#read(key, options).then((ended) => (outcome = ended));
      for (let hasFailed = false; !hasFailed;) {
        hasFailed = (await Promise.race([read, world.sleep(PROMPT_MS)])) instanceof AppError;
        if (outcome === true) {
          const kind = hasApplied ? 'delayed beside a usable replica' : 'served';
          world.countCheck(`${options.read} reads ${kind}`);
          return;
        }
        this.#noteAttempts(key, attemptsMs);
        if (!(await this.#hasUsableReplica(key, options))) {
          usableSinceMs = Infinity;
          continue;
        }
        hasApplied = true;
        usableSinceMs = Math.min(usableSinceMs, scheduler.nowMs);
        const usableMs = Math.round(scheduler.nowMs - usableSinceMs);
        const limitMs = [...attemptsMs.values()].reduce((sum, ms) => sum + ms, REGION_BACKOFF_CAP_MS);
        if (hasFailed ? usableSinceMs <= startMs : outcome === undefined && usableMs > limitMs) {
          const what = `a ${options.read} read with the bound ${options.maxStaleMs} from ${Math.round(startMs)} ms`;
          const end = hasFailed ? `fails with "${String(outcome)}"` : 'still waits';
          const text = `${what} ${end}, although a replica has been usable for ${usableMs} ms`;
          throw new WorldError('S2', `${text}\n${world.cluster.describe()}`);
        }
      }
    }
    world.countCheck(`${options.read} reads failed without a usable replica`);
  }

  #read(key: Uint8Array, options: ReadOptions): Promise<true | AppError> {
    return this.#client.braid.get(key, options).then(
      () => true,
      (error: unknown) => {
        if (error instanceof AppError && error.code !== 'Internal' && error.code !== 'InvalidArgument') {
          return error;
        }
        throw error;
      },
    );
  }

  /** Records the longest time that an attempt at each replica may have taken. */
  #noteAttempts(key: Uint8Array, attemptsMs: Map<Machine, number>): void {
    const { peers = [] } = this.#client.core.router.cache.locate(key)?.region ?? {};
    for (const machine of this.#world.cluster.machines.values()) {
      const region = machine.store?.regionOfKey(key);
      if (region !== undefined || peers.some(({ storeId }) => storeId === machine.storeId)) {
        const replica = region && machine.store?.inspect().replicas.get(region.id)?.fsm.replica;
        const waitMs = replica?.isLeader === false ? Math.max(REFUSAL_MS, replica.ctx.liveness.leaseLength.ms) : 0;
        const ms = ATTEMPT_MS + (this.#reaches(machine) ? waitMs : SILENCE_MS);
        attemptsMs.set(machine, Math.max(ms, attemptsMs.get(machine) ?? 0));
      }
    }
  }

  #reaches({ host }: Machine): boolean {
    const { network } = this.#world.cluster;
    const own = this.#client.host;
    return (
      host?.isAlive === true &&
      host.clock.stalledMs === 0 &&
      network.config.delayMs[1] < PROMPT_MS &&
      !network.isBlocked(own, host) &&
      !network.isBlocked(host, own) &&
      ![...network.lostReplies].some((isLost) => isLost(host.name, own.name))
    );
  }

  async #hasUsableReplica(key: Uint8Array, { maxStaleMs }: ReadOptions): Promise<boolean> {
    const { machines } = this.#world.cluster;
    return (
      (maxStaleMs !== undefined && [...machines.values()].some((one) => this.#wouldServe(one, key, maxStaleMs))) ||
      (await this.#read(key, { read: 'leader', timeoutMs: PROMPT_MS })) === true
    );
  }

  /** Asks the store directly, with the route that the client has. */
  #wouldServe(machine: Machine, key: Uint8Array, maxStaleMs: number): boolean {
    const { cache, locator } = this.#client.core.router;
    const region = cache.locate(key)?.region;
    const peer = region?.peers.find(({ storeId }) => storeId === machine.storeId);
    let isAllowed = false;
    if (region !== undefined && peer !== undefined && this.#reaches(machine)) {
      const header = { regionId: region.id, epoch: region.epoch, peerId: peer.id, term: 0, deadlineMonoMs: Infinity };
      const respond = ({ type }: { type: string }): void => void (isAllowed = type === 'ok');
      machine.store?.read({ header, keys: [key], replicaRead: false, maxStaleMs, respond });
    }
    return isAllowed && peer !== undefined && locator.knownAddress(peer.storeId) === machine.address;
  }
}

/** Reads next to the keys of a workload, where no lock can delay a read. */
export async function checkPromptReads(
  world: World,
  keysNow: () => readonly string[],
  isOver: () => boolean,
  choices: readonly ReadOptions[] = CHOICES,
): Promise<void> {
  const { cluster } = world;
  const rng = cluster.rng.fork('prompt-reader');
  const client = await cluster.connect('prompt-reader', { timeoutMs: TIMEOUT_MS, regionCacheMax: 100 });
  // No fault kills it.
  cluster.clients.delete(client);
  const reads = new PromptReads(world, client);
  try {
    while (!isOver()) {
      const keys = keysNow();
      if (keys.length > 0) {
        await reads.check(utf8(`${rng.pick(keys)}\0unwritten`), rng.pick(choices));
      }
      await world.sleep(rng.below(PAUSE_MS));
    }
  } finally {
    client.braid.destroy();
  }
}
