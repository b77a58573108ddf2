/**
 * The engine on LevelDB and real files, on a manual clock. Every call that it makes to the database or to a file is
 * recorded, and a test can delay it or make it fail. At the end of a test nothing may be left open.
 */
import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { expect, onTestFinished } from 'vitest';
import { MIB } from '../../src/base/units.ts';
import { createLevelEngineFactory, LevelEngine } from '../../src/engine/level/level-engine.ts';
import { DEFAULT_LIMITS, type Limits } from '../../src/engine/level/limits.ts';
import { type NativeChainedBatch, type NativeDatabase, openNative } from '../../src/engine/level/native.ts';
import { recover } from '../../src/engine/level/recovery.ts';
import type { TimerId } from '../../src/env/clock.ts';
import type { WriteOrder } from '../../src/env/engine.ts';
import type { FileSystem } from '../../src/env/files.ts';
import { REAL_FILES } from '../../src/env/real/real-files.ts';
import { drainMicrotasks, ManualClock } from './manual-clock.ts';

export type Change = readonly [key: Uint8Array, value?: Uint8Array | undefined];

export interface Pause {
  /** Resolves when the call is waiting. */
  readonly reached: Promise<void>;
  readonly resume: () => void;
}

const NATIVE_OPTIONS = {
  createIfMissing: false,
  writeBufferSize: 8 * MIB,
  cacheSize: MIB,
  maxFileSize: 8 * MIB,
  maxOpenFiles: 100,
};
const COLLECTION_STEPS_MAX = 5000;

/** Fires timers only by their tag, so that a test can run the garbage collection without the Raft log becoming quiet. */
class TaggedClock extends ManualClock {
  readonly timers: Map<TimerId, { readonly tag: string; readonly delayMs: number; readonly fn: () => void }> =
    new Map();
  nowMs = 0;

  override monoMs(): number {
    return this.nowMs;
  }

  override setTimer(delayMs: number, fn: () => void, tag: string): TimerId {
    const id = super.setTimer(delayMs, fn, tag);
    this.timers.set(id, { tag, delayMs, fn });
    if (tag === 'large-batch') {
      // This timer only lets the event loop turn.
      setImmediate(() => this.fire(tag));
    }
    return id;
  }

  override clearTimer(id: TimerId): void {
    super.clearTimer(id);
    this.timers.delete(id);
  }

  /** @returns the delay that the timer had; undefined if none is set */
  fire(tag: 'value-gc' | 'journal-quiet' | 'large-batch'): number | undefined {
    const [id, timer] = [...this.timers].find(([, one]) => one.tag === tag) ?? [];
    if (id !== undefined) {
      this.clearTimer(id);
      timer?.fn();
    }
    return timer?.delayMs;
  }
}

export class EngineBench {
  readonly path: string = mkdtempSync(join(tmpdir(), 'braid-bench-'));
  readonly clock: TaggedClock = new TaggedClock();
  /** For example `commit`, `get`, `scan`, `write 000001.values` or `remove 0000000000000001.raft`, as they begin. */
  readonly calls: string[] = [];
  /** The name of the file, or `database`, for each read on the event loop. */
  readonly blockingReads: string[] = [];
  /** Names of the files, iterators and snapshots that are open. */
  readonly handles: Set<{ readonly name: string }> = new Set();
  engine!: LevelEngine;
  database!: NativeDatabase;
  readonly #limits: Limits;
  readonly #traps: { readonly pattern: RegExp; skip: number; readonly spring: () => Promise<void> }[] = [];
  readonly #resumes: (() => void)[] = [];
  readonly #running = new Set<Promise<unknown>>();

  private constructor(limits: Partial<Limits>) {
    this.#limits = { ...DEFAULT_LIMITS, ...limits };
  }

  /** In the newest format, unless `format` says otherwise. It is closed and removed when the test ends. */
  static async open(limits: Partial<Limits> = {}, { format = 3 }: { format?: number } = {}): Promise<EngineBench> {
    const bench = new EngineBench(limits);
    onTestFinished(() => bench.#dispose());
    await (await createLevelEngineFactory().open({ path: bench.path, createIfMissing: true })).close();
    await bench.start();
    await (format === 2 || format === 3 ? bench.engine.raiseFormat(format) : undefined);
    bench.calls.length = 0;
    return bench;
  }

  async start(): Promise<void> {
    this.database = await openNative(this.path, NATIVE_OPTIONS);
    const platform = { files: this.#files(), clock: this.clock, newSalt: () => 77 };
    try {
      const opened = await recover(platform, this.#observed(this.database), this.path);
      this.engine = new LevelEngine(opened, this.#limits, 8 * MIB);
    } catch (error) {
      await this.database.close();
      throw error;
    }
  }

  async stop(): Promise<void> {
    await this.engine.close();
    expect({ running: this.#running.size, open: [...this.handles], timers: [...this.clock.timers] }).toEqual({
      running: 0,
      open: [],
      timers: [],
    });
  }

  async restart(): Promise<void> {
    await this.stop();
    await this.start();
  }

  write(changes: readonly Change[], order: WriteOrder = 'ordered'): Promise<void> {
    const batch = this.engine.createBatch();
    changes.forEach(([key, value]) => (value === undefined ? batch.del(key) : batch.put(key, value)));
    return this.engine.write(batch, order);
  }

  /** The numbers in the names of these files, ascending. */
  numbers(ending: '.values' | '.raft'): number[] {
    return readdirSync(this.path)
      .filter((name) => name.endsWith(ending))
      .map((name) => Number.parseInt(name, 10))
      .toSorted((a, b) => a - b);
  }

  /** The matching calls since the last time. */
  takeCalls(pattern: RegExp = /./): string[] {
    return this.calls.splice(0).filter((call) => pattern.test(call));
  }

  /** Delays the next matching call, or the one after `skip` of them. */
  pause(pattern: RegExp, skip = 0): Pause {
    let resume = (): void => {};
    const resumed = new Promise<void>((resolve) => (resume = resolve));
    const reached = new Promise<void>((resolve) =>
      this.#traps.push({ pattern, skip, spring: () => (resolve(), resumed) }),
    );
    this.#resumes.push(resume);
    return { reached, resume };
  }

  fail(pattern: RegExp, code = 'EIO', skip = 0): void {
    this.#traps.push({
      pattern,
      skip,
      spring: () => Promise.reject(Object.assign(new Error(`injected ${code}`), { code })),
    });
  }

  /** Resolves when the engine waits for nothing but timers and paused calls. */
  async idle(): Promise<void> {
    await drainMicrotasks();
    while (this.#running.size > 0) {
      await Promise.allSettled(this.#running);
      await drainMicrotasks();
    }
  }

  /** Runs the garbage collection until it ends or is paused. @returns the pauses that it asked for */
  async collect(): Promise<number[]> {
    const pauses: number[] = [];
    await this.idle();
    for (let ms = this.clock.fire('value-gc'); ms !== undefined; ms = this.clock.fire('value-gc')) {
      expect(pauses.push(ms)).toBeLessThan(COLLECTION_STEPS_MAX);
      await this.idle();
    }
    return pauses;
  }

  async #dispose(): Promise<void> {
    this.#traps.length = 0;
    this.#resumes.forEach((resume) => resume());
    await this.stop().finally(() => rmSync(this.path, { recursive: true, force: true }));
  }

  async #call<T>(name: string, work: () => Promise<T>): Promise<T> {
    this.calls.push(name);
    const at = this.#traps.findIndex((trap) => trap.pattern.test(name) && trap.skip-- === 0);
    if (at >= 0) {
      await this.#traps.splice(at, 1)[0]?.spring();
    }
    const running = work();
    this.#running.add(running);
    return running.finally(() => this.#running.delete(running));
  }

  /** @returns what closes it */
  #opened(name: string): () => void {
    const handle = { name };
    this.handles.add(handle);
    return () => expect(this.handles.delete(handle), `${name} is closed once`).toBe(true);
  }

  #files(): FileSystem {
    return {
      list: (path) => this.#call('list', () => REAL_FILES.list(path)),
      readFile: (path) => this.#call(`load ${basename(path)}`, () => REAL_FILES.readFile(path)),
      rename: (from, to) => this.#call(`rename ${basename(to)}`, () => REAL_FILES.rename(from, to)),
      remove: (path) => this.#call(`remove ${basename(path)}`, () => REAL_FILES.remove(path)),
      syncDirectory: () => this.#call('sync directory', () => Promise.resolve()),
      openForReading: (path) => {
        const file = REAL_FILES.openForReading(path);
        const closed = this.#opened(basename(path));
        return {
          read: (offset, length) => this.#call(`read ${basename(path)}`, () => file.read(offset, length)),
          readSync: (offset, length) => (this.blockingReads.push(basename(path)), file.readSync(offset, length)),
          close: () => (closed(), file.close()),
        };
      },
      openForWriting: async (path, content) => {
        const name = basename(path);
        const file = await this.#call(`open ${content} ${name}`, () => REAL_FILES.openForWriting(path, content));
        const closed = this.#opened(name);
        return {
          write: (bytes, position) => this.#call(`write ${name}`, () => file.write(bytes, position)),
          readSync: (offset, length) => file.readSync(offset, length),
          close: () => this.#call(`close ${name}`, () => file.close().then(closed)),
        };
      },
    };
  }

  #observed(database: NativeDatabase): NativeDatabase {
    return {
      close: () => this.#call('close database', () => database.close()),
      get: (key, options) => this.#call('get', () => database.get(key, options)),
      getSync: (key) => (this.blockingReads.push('database'), database.getSync(key)),
      getMany: async (keys, options) => {
        // The database is read at the moment of the call, so only the answer can be delayed.
        const values = await this.#call('get', () => database.getMany(keys, options));
        return this.#call('got', () => Promise.resolve(values));
      },
      approximateSize: (start, end) => this.#call('size', () => database.approximateSize(start, end)),
      compactRange: (start, end) => this.#call('compact', () => database.compactRange(start, end)),
      snapshot: () => {
        const snapshot = database.snapshot();
        const [close, closed] = [snapshot.close.bind(snapshot), this.#opened('snapshot')];
        return Object.assign(snapshot, { close: () => (closed(), close()) });
      },
      iterator: (options) => {
        const iterator = database.iterator(options);
        const closed = this.#opened('iterator');
        return {
          nextv: (size) => this.#call('scan', () => iterator.nextv(size)),
          close: () => this.#call('end scan', () => iterator.close().then(closed)),
        };
      },
      batch: () => {
        const batch = database.batch() as NativeChainedBatch & Record<'_write', NativeChainedBatch['write']>;
        const write = batch._write.bind(batch);
        batch._write = (options) => this.#call(options.sync ? 'commit' : 'unsynced commit', () => write(options));
        return batch;
      },
    };
  }
}
