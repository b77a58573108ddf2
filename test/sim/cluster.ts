/**
 * What every simulated cluster has, whichever PD it uses: machines with real stores, virtual time, and ways to look at its regions.
 *
 * ```text
 * Cluster ─┬─ StoreCluster   a scripted PD, and single messages between stores that faults can lose or reorder
 *          └─ FullCluster    the real PD, the real services and the SDK, on connections that keep their order
 * ```
 */
import { assert } from '../../src/base/assert.ts';
import { compareBytes } from '../../src/base/bytes.ts';
import { regionId } from '../../src/base/ids.ts';
import type { PeerMessage } from '../../src/codec/peer-message.ts';
import { decodeFrame } from '../../src/codec/peer-wire.ts';
import type { FailpointAction } from '../../src/env/failpoints.ts';
import type { Logger } from '../../src/env/log.ts';
import type { Rng } from '../../src/env/rng.ts';
import { formatRegion, type Region } from '../../src/meta/region.ts';
import type { RaftStore } from '../../src/store/raft-store.ts';
import { Invariants, type ObservedMachine } from './invariants.ts';
import type { MemoryDisk } from './memory/crash-model.ts';
import { changesSince, type OldMail, OldMailbox } from './old-mail.ts';
import { Scheduler } from './scheduler.ts';
import type { SimClock, WallShape } from './sim-clock.ts';

/** Ends the code of a simulated process at the point of its death. */
export class FailStop extends Error {
  override name: string = 'FailStop';
}

/** Returns a scheduler whose events may end with the death of a process. */
export function newScheduler(rng: Pick<Rng, 'u32'>): Scheduler {
  const scheduler = new Scheduler(rng);
  scheduler.onThrow = (error) => {
    if (!(error instanceof FailStop)) {
      throw error;
    }
  };
  return scheduler;
}

/** One machine with a store process, which may be down. */
export interface StoreMachine {
  readonly id: number;
  /** The id of its store. It is 0 until PD has given it one. */
  readonly storeId: number;
  readonly disk: MemoryDisk;
  clock: SimClock;
  store: RaftStore | undefined;
  incarnation: number;
  /** The speed of its monotonic clock and the course of its wall clock. Both survive restarts. */
  rate: number;
  wall: WallShape;
}

/** Is told what happens to the machines of a cluster, for the trace page. */
export interface ClusterWatcher {
  onSend(message: PeerMessage, from: number): void;
  onArrive(message: PeerMessage): void;
  onStart(machine: number): void;
}

export abstract class Cluster<M extends StoreMachine = StoreMachine> {
  readonly rng: Rng;
  readonly scheduler: Scheduler;
  readonly machines: Map<M['id'], M> = new Map();
  /** The active failpoints. `machine!name` is a point of one machine. */
  readonly failpoints: Map<string, FailpointAction> = new Map();
  /** The machines whose stores may stop themselves, because a disk fault was injected. */
  readonly mayStop: Set<number> = new Set();
  /** Why processes have stopped unexpectedly. */
  readonly failStops: string[] = [];
  /** Copies of delivered messages, which can be delivered again much later. It keeps none until it is given a capacity. */
  readonly oldMail: OldMailbox = new OldMailbox(0);
  /** Is told what has changed for an old message that is delivered again. */
  onOldMail: ((change: string) => void) | undefined;
  watcher: ClusterWatcher | undefined;

  /** @param ties decides the order of simultaneous events */
  protected constructor(rng: Rng, ties: Pick<Rng, 'u32'> = rng.fork('sched')) {
    this.rng = rng;
    this.scheduler = newScheduler(ties);
  }

  abstract machineOfStore(storeId: number): M | undefined;

  machine(id: number): M {
    const machine = this.machines.get(id);
    assert(machine !== undefined, 'no such machine', { id });
    return machine;
  }

  isUp(id: number): boolean {
    return this.machines.get(id)?.store !== undefined;
  }

  jumpWall(id: number, byMs: number): void {
    this.machine(id).clock.jumpWall(byMs);
  }

  sleep(ms: number): Promise<void> {
    return this.scheduler.sleep(ms);
  }

  /** Runs events until the promise settles. */
  async run<T>(promise: Promise<T>, limitMs: number = 600_000, what: string = 'the awaited promise'): Promise<T> {
    if (!(await this.scheduler.settle(promise, limitMs))) {
      throw new Error(`nothing settled ${what} within ${limitMs} virtual ms\n${this.describe()}`);
    }
    return promise;
  }

  /** Lets virtual time pass. */
  async advance(ms: number): Promise<void> {
    await this.run(this.sleep(ms));
  }

  /** Runs events until the condition holds. */
  async until(what: string, condition: () => boolean, limitMs: number = 60_000): Promise<void> {
    if (!(await this.scheduler.pump(condition, this.scheduler.nowMs + limitMs))) {
      throw new Error(`not within ${limitMs} virtual ms: ${what}\n${this.describe()}`);
    }
  }

  /** Returns new checkers that look at the stores of this cluster. */
  newInvariants(): Invariants {
    const observed = ({ storeId, store, incarnation, disk, clock }: M): ObservedMachine => ({
      id: storeId,
      store,
      incarnation,
      database: disk.database('db'),
      times: clock.times,
    });
    return new Invariants(
      () => [...this.machines.values()].map(observed),
      (id) => {
        const machine = this.machineOfStore(id);
        return machine && observed(machine);
      },
    );
  }

  /** Returns the machine whose replica leads the region with the highest term. */
  leaderStore(region: number): number | undefined {
    let best: { store: number; term: number } | undefined;
    for (const { id, store } of this.machines.values()) {
      const replica = store?.inspect().replicas.get(regionId(region))?.fsm.replica;
      if (replica?.role === 'leader' && (best === undefined || replica.node.term > best.term)) {
        best = { store: id, term: replica.node.term };
      }
    }
    return best?.store;
  }

  /** Returns the regions that have a leader, in key order and as their newest leaders know them. */
  ledRegions(): Region[] {
    const led = new Map<number, { readonly region: Region; readonly term: number }>();
    for (const { store } of this.machines.values()) {
      for (const { region, role, term } of store?.status() ?? []) {
        if (role === 'leader' && region.peers.length > 0 && (led.get(region.id)?.term ?? -1) < term) {
          led.set(region.id, { region, term });
        }
      }
    }
    return [...led.values()].map(({ region }) => region).sort((x, y) => compareBytes(x.range.start, y.range.start));
  }

  /** Hands an old message to the store of a machine again. Call this in an event of that machine. */
  protected receiveAgain(mail: OldMail, { store, incarnation }: M, onReceive: (message: PeerMessage) => void): void {
    if (store !== undefined) {
      changesSince(mail, { store, incarnation, nowMs: this.scheduler.nowMs }).forEach((one) => this.onOldMail?.(one));
      for (const message of decodeFrame(mail.bytes)) {
        onReceive(message);
        store.receive(message);
      }
    }
  }

  describe(): string {
    const lines = [...this.failStops];
    for (const { id, storeId, store } of this.machines.values()) {
      const load = store?.load();
      const state = load ? `${load.receiving} snapshots coming, ${load.installing} being installed` : 'down';
      lines.push(`store ${storeId} on machine ${id}: ${state}`);
      for (const s of store?.status() ?? []) {
        lines.push(
          `  ${formatRegion(s.region)} peer ${s.peerId} ${s.role} t${s.term} lead ${s.leaderPeerId} ${s.state} applied ${s.appliedIndex} commit ${s.commitIndex} last ${s.lastIndex}`,
        );
      }
    }
    return lines.join('\n');
  }
}

export function consoleLogger(now: () => number, fields: Readonly<Record<string, unknown>>): Logger {
  const line = (level: string, more: Readonly<Record<string, unknown>>, text: string): void => {
    process.stderr.write(
      `${now().toFixed(3).padStart(12)} ${level} ${text} ${JSON.stringify({ ...fields, ...more })}\n`,
    );
  };
  return {
    debug: (f, m) => line('debug', f, m),
    info: (f, m) => line('info ', f, m),
    warn: (f, m) => line('warn ', f, m),
    error: (f, m) => line('error', f, m),
    child: (f) => consoleLogger(now, { ...fields, ...f }),
    debugEnabled: process.env['SIM_LOG'] === 'debug',
  };
}
