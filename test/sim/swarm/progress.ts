/**
 * One fault stays in place while writes keep arriving at a fixed rate. A connected majority has the capacity for them.
 *
 *   V1  Within `RECOVERY_MS`, writes succeed again, `STEADY_WRITES` in a row.
 *   V2  If all stores are connected, a requested merge or move finishes within `TASK_MS`, and every replica catches up.
 *   V3  The log and the queues of each replica stay bounded, and old values are still collected.
 *   V4  A store that joins is sent at most `BYTES_FACTOR` bytes for each byte that it needs.
 */
import { type Line, LOOPBACK_SHAPE, type LineShape } from '../../../jepsen-lite/network/line.ts';
import { AppError } from '../../../src/base/app-error.ts';
import { KIB } from '../../../src/base/units.ts';
import type { Submission } from '../../../src/client/admin/admin.ts';
import type { Braid } from '../../../src/client/kv/kv.ts';
import type { Rng } from '../../../src/env/rng.ts';
import type { Region } from '../../../src/meta/region.ts';
import { toBytes } from '../full-clients.ts';
import type { Machine } from '../full-cluster.ts';
import type { FullWorld } from '../full-world.ts';
import { listsOf } from '../invariants/quiescence.ts';
import { WorldError } from '../world-error.ts';
import { EMPTY_BYTES, toHex } from '../../../src/base/bytes.ts';
import { isRaftKey, oldValueRange } from '../../../src/engine/keyspace.ts';
import { rangeContains } from '../../../src/base/key-range.ts';

export const LASTING_FAULTS = ['distant store', 'slow store', 'store without PD', 'cut pair', 'lost server'] as const;
export type LastingFault = (typeof LASTING_FAULTS)[number];

const RECOVERY_MS = 15_000;
const TASK_MS = 15_000;
const STEADY_WRITES = 10;
const PAUSE_MS = 50;
const WRITE_TIMEOUT_MS = 2_000;
/** Twice as many requests as have a caller that still waits. */
const QUEUE_MAX = (2 * WRITE_TIMEOUT_MS) / PAUSE_MS;
const BYTES_FACTOR = 1.15;
const LARGE_BYTES = 4 * KIB;
const LARGE_ROWS = 60;
const LOOK_MS = 100;
/** The load goes to the last region, which begins here. */
const BOUNDARY = 'p';

/** Repeats a call until it succeeds. The phase that it belongs to has a deadline. */
export async function insist<T>(world: FullWorld, call: () => Promise<T>): Promise<T> {
  for (;;) {
    try {
      return await call();
    } catch (error) {
      if (!(error instanceof AppError)) {
        throw error;
      }
      await world.sleep(LOOK_MS);
    }
  }
}

const nameOf = ({ id }: Machine): string => `store-${id}`;

class Progress {
  readonly #world: FullWorld;
  readonly #db: Braid;
  readonly #fault: LastingFault;
  readonly #rng: Rng;
  readonly #machines: readonly Machine[];
  readonly #undo: (() => void)[] = [];
  readonly #value: string;
  #writes = 0;
  #inARow = 0;
  #lastError = '';
  #isOver = false;

  constructor(world: FullWorld, db: Braid, fault: LastingFault) {
    this.#world = world;
    this.#db = db;
    this.#fault = fault;
    this.#rng = world.cluster.rng.fork('progress');
    this.#machines = [...world.cluster.machines.values()];
    this.#value = 'v'.repeat(fault === 'slow store' ? LARGE_BYTES : 1);
  }

  async run(): Promise<void> {
    const { cluster } = this.#world;
    const admin = this.#db.admin();
    const boundary = toBytes(BOUNDARY);
    await this.#request(
      'the split',
      () => this.#region().range.start[0] === boundary[0],
      () => admin.splitRegion(this.#region().id, [boundary]),
    );
    if (this.#fault === 'slow store') {
      // The budget of bytes does not include old values.
      await this.#until('V3', 'the end of versioning', RECOVERY_MS, () =>
        this.#replicas().every(({ region }) => region.versioning === undefined),
      );
    }
    const rows = Array.from({ length: this.#fault === 'slow store' ? LARGE_ROWS : 1 }, (_, n) => `${BOUNDARY}${n}`);
    await Promise.all(rows.map((key) => insist(this.#world, () => this.#db.put(key, this.#value))));
    const hasTransactions = this.#fault !== 'slow store' && this.#rng.chance(0.7);
    const load = this.#load(hasTransactions);
    await this.#steady();
    await this.#strike();
    await this.#steady();
    await this.#collectGarbage();
    const logMax = cluster.config.logGcCountLimit + QUEUE_MAX;
    await this.#until('V3', 'the truncation of the log', TASK_MS, () =>
      this.#replicas().every(({ firstIndex, lastIndex }) => lastIndex - firstIndex <= logMax),
    );
    this.#isOver = true;
    this.#undo.forEach((undo) => undo());
    await load;
  }

  async #strike(): Promise<void> {
    const { cluster } = this.#world;
    const rng = this.#rng;
    const leader = this.#replicas().find(({ role }) => role === 'leader')?.machine ?? rng.pick(this.#machines);
    const servers = [...this.#machines.map(nameOf), ...cluster.pdMembers.map(({ name }) => name)];
    const victim = rng.pick([nameOf(leader), cluster.pdLeader.name, rng.pick(servers)]);
    switch (this.#fault) {
      case 'distant store':
        this.#moveAway(rng.pick(this.#replicas()).machine, { ...LOOPBACK_SHAPE, delayMs: rng.pick([100, 150]) });
        await this.#steady();
        return this.#merge();
      case 'slow store':
        return this.#join();
      case 'store without PD':
        this.#cut(nameOf(leader), servers.slice(this.#machines.length));
        return;
      case 'cut pair':
        this.#cut(victim, [rng.pick(servers.filter((name) => name !== victim))]);
        return;
      case 'lost server':
        this.#cut(victim, [...servers, 'load']);
    }
  }

  #cut(one: string, others: readonly string[]): void {
    const { blocks } = this.#world.cluster.network;
    const block = (from: string, to: string): boolean =>
      (from === one && others.includes(to)) || (to === one && others.includes(from));
    this.#world.story.note(`${one} is cut off from ${others.join()}`);
    blocks.add(block);
    this.#undo.push(() => blocks.delete(block));
  }

  /** Returns the lines from the other stores to this one. */
  #moveAway(far: Machine, shape: LineShape): Line[] {
    const { network } = this.#world.cluster;
    return this.#machines
      .filter((other) => other !== far)
      .map((other) => {
        const [to, from] = [network.line(nameOf(other), nameOf(far)), network.line(nameOf(far), nameOf(other))];
        to.shape = from.shape = shape;
        this.#undo.push(() => (to.shape = from.shape = LOOPBACK_SHAPE));
        return to;
      });
  }

  async #merge(): Promise<void> {
    const source = this.#region().id;
    await this.#request(
      'the merge',
      () => this.#region().id !== source,
      () => this.#db.admin().mergeRegions({ source, target: this.#world.cluster.ledRegions().at(-2)?.id ?? source }),
    );
    await this.#catchUp();
  }

  async #join(): Promise<void> {
    const { id, peers } = this.#region();
    const far = this.#machines.find(({ storeId }) => peers.every((peer) => peer.storeId !== storeId))!;
    const fromStore = this.#replicas().find(({ role }) => role !== 'leader')!.machine.storeId;
    const bytesPerSecond = (this.#rng.pick([1.6, 2]) * LARGE_BYTES * 1_000) / PAUSE_MS;
    const lines = this.#moveAway(far, { delayMs: this.#rng.pick([50, 150]), bytesPerSecond });
    // Other traffic is queued on the line, as when several regions move at once.
    lines.forEach((line) => line.carry(bytesPerSecond * (1 + this.#rng.float()), this.#world.cluster.scheduler.nowMs));
    const sentBytes = (): number => lines.reduce((sum, line) => sum + line.sentBytes, 0);
    const [bytesBefore, writesBefore] = [sentBytes(), this.#writes];
    // The recorded history of a watched region moves with it.
    const stored = [
      ...this.#world.cluster.machineOfStore(fromStore)!.disk.database('db')!.view.entriesFrom(EMPTY_BYTES),
    ];
    const rows = stored.reduce(
      (sum, [key, { length }]) => sum + (isRaftKey(key) ? 0 : Math.floor(length / LARGE_BYTES)),
      0,
    );
    await this.#request(
      'the move',
      () => this.#region().peers.every(({ storeId }) => storeId !== fromStore),
      () => this.#db.admin().moveRegion(id, { fromStore, toStore: far.storeId }),
    );
    await this.#catchUp();
    const [sent, needed] = [sentBytes() - bytesBefore, (rows + this.#writes - writesBefore) * LARGE_BYTES];
    if (sent > BYTES_FACTOR * needed) {
      throw new WorldError('V4', `a store that needed ${needed} bytes was sent ${sent}`);
    }
  }

  /** A replica that is cut off gets no writes either, so only the one that is furthest ahead counts. */
  #collectGarbage(): Promise<void> {
    const view = () =>
      this.#replicas()
        .toSorted((a, b) => b.appliedIndex - a.appliedIndex)[0]!
        .machine.disk.database('db')!.view;
    const range = oldValueRange({ start: toBytes(BOUNDARY), end: EMPTY_BYTES });
    const oldValues = () =>
      [...view().entriesFrom(range.start)].flatMap(([key]) => (rangeContains(range, key) ? [toHex(key)] : []));
    const garbage = new Set(oldValues());
    return this.#until(
      'V3',
      'the collection of old values',
      TASK_MS,
      () => !oldValues().some((key) => garbage.has(key)),
    );
  }

  #catchUp(): Promise<void> {
    const index = Math.max(...this.#replicas().map(({ commitIndex }) => commitIndex));
    return this.#until(
      'V2',
      'catching up',
      TASK_MS,
      () => this.#replicas().filter(({ appliedIndex }) => appliedIndex >= index).length >= 3,
    );
  }

  async #load(hasTransactions: boolean): Promise<void> {
    const calls: Promise<unknown>[] = [];
    for (; !this.#isOver; await this.#world.sleep(PAUSE_MS)) {
      const n = this.#writes++;
      const call: Promise<unknown> =
        hasTransactions && n % 5 === 0 ? this.#db.transaction((tx) => tx.get(BOUNDARY)) : Promise.resolve();
      calls.push(
        Promise.all([call, this.#db.put(`${BOUNDARY}${n % 3}`, this.#value)]).then(
          () => this.#inARow++,
          (error: unknown) => {
            this.#inARow = 0;
            this.#lastError = String(error);
          },
        ),
      );
    }
    await Promise.all(calls);
  }

  #steady(): Promise<void> {
    this.#inARow = 0;
    return this.#until('V1', 'the recovery of writes', RECOVERY_MS, () => this.#inARow >= STEADY_WRITES);
  }

  /** Asks again if PD refuses or the operator fails, as an administrator would. */
  #request(what: string, isDone: () => boolean, ask: () => Promise<Submission>): Promise<void> {
    let isAsked = false;
    return this.#until('V2', what, TASK_MS, () => {
      if (!isDone() && !isAsked) {
        isAsked = true;
        ask()
          .then((made) => (made.type === 'started' ? this.#db.admin().waitOperator(made.operator.id) : undefined))
          .catch((error: unknown) => {
            isAsked = false;
            this.#lastError = String(error);
          });
      }
      return isDone();
    });
  }

  async #until(invariant: string, what: string, limitMs: number, holds: () => boolean): Promise<void> {
    const { cluster } = this.#world;
    for (let waitedMs = 0; !holds(); waitedMs += LOOK_MS) {
      if (waitedMs > limitMs) {
        throw new WorldError(
          invariant,
          `with a ${this.#fault}, ${what} takes over ${limitMs} ms (${this.#lastError})\n${cluster.describe()}`,
        );
      }
      this.#checkQueues();
      await this.#world.sleep(LOOK_MS);
    }
  }

  #checkQueues(): void {
    for (const {
      fsm: { replica },
    } of this.#machines.flatMap(({ store }) => [...(store?.inspect().replicas.values() ?? [])])) {
      const queues = { ...listsOf(replica), 'write without a timestamp': replica.txn?.open.length ?? 0 };
      for (const [name, length] of Object.entries(queues)) {
        if (length > QUEUE_MAX) {
          throw new WorldError(
            'V3',
            `with a ${this.#fault}, the queue "${name}" of region ${replica.regionId} has ${length} items`,
          );
        }
      }
    }
  }

  /** Returns the last region as its log has committed it. */
  #region(): Region {
    const regions = [...this.#world.cluster.invariants.model.regions.values()];
    return regions.find(({ mergedInto, descriptor }) => mergedInto === undefined && descriptor.range.end.length === 0)!
      .descriptor;
  }

  #replicas() {
    const { id } = this.#region();
    return this.#machines.flatMap((machine) =>
      (machine.store?.status() ?? [])
        .filter(({ region }) => region.id === id)
        .map((status) => ({ ...status, machine })),
    );
  }
}

export async function checkProgress(world: FullWorld, fault: LastingFault): Promise<void> {
  const client = await world.cluster.connect('load', { timeoutMs: WRITE_TIMEOUT_MS });
  await new Progress(world, client.braid, fault).run();
  client.kill();
}
