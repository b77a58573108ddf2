/**
 * The ordered writer of a database or a journal. Un-awaited writes may overtake each other, so all go
 * through such a queue: exactly one synced physical batch is in flight, and whatever arrives meanwhile is appended to
 * the next one (group commit). Any failure poisons the engine; nothing is ever tried again.
 *
 * ```text
 * write(a) ─► group 1 ─ in flight ──────────► resolved a
 * write(b) ─► group 2 ─ collecting b, c ────► in flight ─► resolved b, c
 * write(c) ───────┘
 * ```
 */
import { assert } from '../base/assert.ts';
import { LatencyHistogram } from '../base/histogram.ts';
import type { WriteFigures } from '../env/engine.ts';
import type { EngineGate } from './engine-gate.ts';
import type { EngineWriteBatch } from './write-batch.ts';

/** A group takes no further batch once it holds this many bytes; a single larger batch goes alone. */
export const GROUP_BYTES_MAX: number = 1024 * 1024;
/** A group takes no further batch once it holds this many operations; keeps one turn of the event loop short. */
export const GROUP_OPERATIONS_MAX = 2048;
/** Writes waiting at the same time. Callers bound their own work far below; reaching this is a bug. */
export const WAITING_WRITES_MAX: number = 1024 * 1024;

/** One physical batch in the making. */
export interface WriteGroup {
  /** Adds the operations behind all earlier ones. */
  append(batch: EngineWriteBatch): void;
  /** Writes and syncs everything as one atomic unit. Called once, and only if the group has operations. */
  commit(): Promise<void>;
}

/** Whether writes of one turn of the event loop share the first group, or the disk works while the caller goes on. */
export type Beginning = 'gathers' | 'at-once';

interface Waiter {
  readonly resolve: () => void;
  readonly reject: (error: Error) => void;
}

class Group {
  /** Opened with the first operation: one that is never committed would never be released. */
  physical: WriteGroup | undefined;
  /** What has to be durable first. */
  behind: Promise<void> | undefined;
  readonly waiters: Waiter[] = [];
  operations = 0;
  bytes = 0;

  hasRoomFor(batch: EngineWriteBatch): boolean {
    return (
      this.operations === 0 ||
      (this.operations + batch.count <= GROUP_OPERATIONS_MAX && this.bytes + batch.bytes <= GROUP_BYTES_MAX)
    );
  }
}

export class WriteQueue {
  readonly #gate: EngineGate;
  readonly #openGroup: () => WriteGroup;
  readonly #nowMs: () => number;
  readonly #syncs: LatencyHistogram;
  readonly #beginning: Beginning;
  #syncStartMs = 0;
  /** Groups in order; the last one takes further batches unless it is in flight. */
  #groups: Group[] = [];
  /** The group being committed, always the first of {@link #groups}. */
  #inFlight: Group | undefined;
  #isBusy = false;
  #waiting = 0;
  #bytesWritten = 0;
  #idleListeners: (() => void)[] = [];

  /** @param nowMs for the figures alone */
  constructor(
    gate: EngineGate,
    openGroup: () => WriteGroup,
    nowMs: () => number = () => 0,
    syncs: LatencyHistogram = new LatencyHistogram(),
    beginning: Beginning = 'gathers',
  ) {
    this.#beginning = beginning;
    this.#syncs = syncs;
    this.#nowMs = nowMs;
    this.#gate = gate;
    this.#openGroup = openGroup;
  }

  /** Appends a batch; see `Engine.write`. @param behind the last write so far of another queue, if that comes first */
  write(batch: EngineWriteBatch, behind?: Promise<void>): Promise<void> {
    const refusal = this.#gate.refusal();
    if (refusal !== undefined) {
      return Promise.reject(refusal);
    }
    batch.take();
    assert(this.#waiting < WAITING_WRITES_MAX, 'too many writes wait for the engine', { waiting: this.#waiting });
    return new Promise((resolve, reject) => {
      try {
        const group = this.#groupFor(batch);
        group.waiters.push({ resolve, reject });
        group.behind = behind;
        this.#waiting++;
        if (batch.count > 0) {
          group.physical ??= this.#openGroup();
          group.physical.append(batch);
          group.operations += batch.count;
          group.bytes += batch.bytes;
          this.#bytesWritten += batch.bytes;
        }
      } catch (error) {
        // A half-appended group must never reach the disk.
        reject(this.#fail('a write batch could not be built', error));
        return;
      }
      this.#start();
    });
  }

  /** Runs `commit` in the place of a group. */
  alone(commit: () => Promise<void>): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#gate.check();
      const group = new Group();
      group.physical = { append: () => assert(false, 'a batch joins work that runs alone'), commit };
      group.operations = Infinity;
      group.waiters.push({ resolve, reject });
      this.#waiting++;
      this.#groups.push(group);
      this.#start();
    });
  }

  get figures(): WriteFigures {
    const pendingMs = this.#inFlight === undefined ? 0 : this.#nowMs() - this.#syncStartMs;
    return { syncs: this.#syncs, pendingMs, waiting: this.#waiting };
  }

  /** Bytes of all accepted batches. */
  get bytesWritten(): number {
    return this.#bytesWritten;
  }

  /** Resolves when no accepted write is waiting any more, successful or not. */
  whenIdle(): Promise<void> {
    return this.#isBusy ? new Promise((resolve) => this.#idleListeners.push(resolve)) : Promise.resolve();
  }

  #groupFor(batch: EngineWriteBatch): Group {
    const last = this.#groups.at(-1);
    if (last !== undefined && last !== this.#inFlight && last.hasRoomFor(batch)) {
      return last;
    }
    const group = new Group();
    this.#groups.push(group);
    return group;
  }

  #start(): void {
    if (this.#isBusy) {
      return;
    }
    this.#isBusy = true;
    void this.#run();
  }

  /** Writes group after group. Never rejects: a failure ends in {@link #fail}. */
  async #run(): Promise<void> {
    if (this.#beginning === 'gathers') {
      await Promise.resolve();
    }
    for (let group = this.#groups[0]; group !== undefined; group = this.#groups[0]) {
      if (group.physical !== undefined || group.behind !== undefined) {
        this.#inFlight = group;
        try {
          this.#syncStartMs = this.#nowMs();
          if (group.behind !== undefined) {
            await group.behind;
            this.#syncStartMs = this.#nowMs();
          }
          if (group.physical !== undefined) {
            await group.physical.commit();
            this.#syncs.observe(this.#nowMs() - this.#syncStartMs);
          }
        } catch (error) {
          this.#fail('a write to the database failed', error);
          break;
        } finally {
          this.#inFlight = undefined;
        }
      }
      if (this.#groups[0] !== group) {
        break; // Poisoned meanwhile: the waiters have been rejected.
      }
      this.#groups.shift();
      this.#waiting -= group.waiters.length;
      for (const waiter of group.waiters) {
        waiter.resolve();
      }
    }
    this.#isBusy = false;
    const listeners = this.#idleListeners;
    this.#idleListeners = [];
    for (const listener of listeners) {
      listener();
    }
  }

  /** Poisons the engine and rejects everything that waits; returns the error to reject with. */
  #fail(what: string, cause: unknown): Error {
    const groups = this.#groups;
    this.#groups = [];
    this.#waiting = 0;
    this.#gate.poison(`${what}: ${cause instanceof Error ? cause.message : String(cause)}`, cause);
    const refusal = this.#gate.refusal() as Error;
    for (const group of groups) {
      for (const waiter of group.waiters) {
        waiter.reject(refusal);
      }
    }
    return refusal;
  }
}
