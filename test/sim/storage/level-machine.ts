/**
 * The product's own storage layer on a simulated machine; the file to read first.
 *
 * ```text
 * store ─► checks against `expected-content.ts` ─► LevelEngine: write ordering, Raft log, value files, garbage collection, caches
 *                                                     ├─► `sim-level.ts`, an ordered map ─┐
 *                                                     └─► `sim-files.ts`, a directory ────┴─► `device.ts`: delays and faults
 * ```
 *
 * LevelDB itself and the checks of its files (`engine/level/open.ts`) are left to the contract tests.
 */
import { assert } from '../../../src/base/assert.ts';
import { encodeExpiry, expiryOf } from '../../../src/codec/data-value.ts';
import { KeyMap } from '../../../src/base/key-map.ts';
import { FULL_RANGE } from '../../../src/base/key-range.ts';
import { isRaftKey } from '../../../src/engine/index.ts';
import { LevelEngine } from '../../../src/engine/level/level-engine.ts';
import { DEFAULT_LIMITS, type Limits } from '../../../src/engine/level/limits.ts';
import { recover } from '../../../src/engine/level/recovery.ts';
import { EngineWriteBatch } from '../../../src/engine/write-batch.ts';
import type { Clock } from '../../../src/env/clock.ts';
import { type Engine, type EngineFactory, EnginePoisonedError, type EngineSnapshot } from '../../../src/env/engine.ts';
import type { Rng } from '../../../src/env/rng.ts';
import type { CrashKind, MemoryDisk } from '../memory/crash-model.ts';
import { Device, type ExtraDelays, isInjected, never } from './device.ts';
import { ExpectedContent, type Moment } from './expected-content.ts';
import { SimDirectory } from './sim-files.ts';
import { SimLevel } from './sim-level.ts';

const PATH = 'db';

export interface StorageConfig {
  readonly limits: Partial<Limits>;
  /** The point and row caches get their shares of it. */
  readonly cacheBytes: number;
  readonly delays: Readonly<ExtraDelays>;
}

export interface StorageHost {
  readonly count: (what: string) => void;
  /** Runs a check in the middle of a store's work, which would take its exception for an error of the disk. */
  readonly inside: (check: () => void) => void;
  readonly onTombstone?: (key: Uint8Array) => void;
}

export class LevelMachine {
  /** Faults change them. */
  readonly delays: ExtraDelays;
  readonly #disk: MemoryDisk;
  readonly #config: StorageConfig;
  readonly #rng: Rng;
  readonly #host: StorageHost;
  readonly #level = new SimLevel();
  readonly #directory: SimDirectory;
  readonly #expected: ExpectedContent;
  readonly #openViews: Set<object>;
  /** Counts crashes: what completes in the same turn as the death of its process concerns nobody. */
  #incarnation = 0;

  /** @param disk gives delays and write faults, and shows the acknowledged content to the checkers */
  constructor(store: number, disk: MemoryDisk, config: StorageConfig, rng: Rng, host: StorageHost) {
    const acknowledged = disk.findOrCreate(PATH, true);
    this.delays = { ...config.delays };
    this.#disk = disk;
    this.#config = config;
    this.#rng = rng;
    this.#host = host;
    this.#level.onTombstone = host.onTombstone;
    this.#directory = new SimDirectory(host.count);
    this.#expected = new ExpectedContent(store, acknowledged);
    this.#openViews = acknowledged.openViews;
  }

  /** The clock of the process must have been stopped. */
  crash(kind: CrashKind): void {
    this.#incarnation++;
    this.#level.crash(kind, this.#rng);
    this.#directory.crash(kind, this.#rng);
    this.#openViews.clear();
  }

  flipBitIn(sealedValue: Uint8Array): void {
    this.#directory.flipBitIn(sealedValue);
  }

  /** @param clock of the process */
  factory(clock: Clock): EngineFactory {
    return { open: () => this.#open(clock) };
  }

  async #open(clock: Clock): Promise<Engine> {
    const { limits, cacheBytes } = this.#config;
    const incarnation = this.#incarnation;
    const isAlive = (): boolean => incarnation === this.#incarnation;
    const device = new Device(this.#disk, clock, this.#rng, this.delays, isAlive);
    const platform = { files: this.#directory.mount(device), clock, newSalt: () => this.#rng.u32() };
    const opened = await recover(platform, this.#level.open(device), PATH).catch((error: unknown) => {
      // A write of the recovery has failed, as a fault of the history wanted: the process is started again.
      throw isInjected(error) ? new EnginePoisonedError('the recovery could not write', error) : error;
    });
    const engine = new LevelEngine(opened, { ...DEFAULT_LIMITS, ...limits }, cacheBytes);
    // Blocking reads take no virtual time, so the engine would never ask for read-ahead.
    engine.isCold = () => clock.monoMs() % 3000 < 1000;
    const found = new KeyMap<Uint8Array>();
    for (const [key, value] of (await engine.scan({ range: FULL_RANGE, limit: Infinity, maxBytes: Infinity }))
      .entries) {
      found.set(key, value);
    }
    const check = (what: string, body: () => void): void => {
      if (isAlive()) {
        this.#host.count(what);
        this.#host.inside(body);
      }
    };
    check('recoveries', () => this.#expected.recover(found));
    this.#checkWrites(engine, isAlive, check);
    this.#checkReads(engine, check);
    return engine;
  }

  #checkWrites(engine: Engine, isAlive: () => boolean, check: Check): void {
    const write = engine.write.bind(engine);
    engine.write = (batch, order = 'ordered') => {
      assert(batch instanceof EngineWriteBatch, 'a batch of another engine');
      if (!isAlive()) {
        return never();
      }
      const submitted = { batch, order };
      this.#expected.submit(submitted);
      return write(batch, order).then(() =>
        check('engine writes', () => {
          if (this.#expected.acknowledge(submitted)) {
            this.#host.count('appends that overtook');
          }
        }),
      );
    };
  }

  #checkReads(engine: LevelEngine, check: Check): void {
    const { getSync, expirySync, get, getMany, scan, snapshot } = engine;
    const moments = new Map<EngineSnapshot, Moment>();
    const momentOf = (view: EngineSnapshot | undefined): Moment => (view && moments.get(view)) ?? this.#expected.now();
    const checkValues = (
      moment: Moment,
      keys: readonly Uint8Array[],
      values: readonly (Uint8Array | undefined)[],
      isFrozen: boolean,
    ): void =>
      check('engine reads', () => {
        // A snapshot does not freeze the Raft log.
        keys.forEach((key, i) => (isFrozen && isRaftKey(key) ? undefined : moment.checkValue(key, values[i])));
      });
    engine.getSync = (key) => {
      const value = getSync.call(engine, key);
      checkValues(this.#expected.current(), [key], [value], false);
      return value;
    };
    engine.expirySync = (key) => {
      const found = expirySync.call(engine, key);
      const expireAtMs = found?.expireAtMs;
      const shown = expireAtMs === undefined ? undefined : encodeExpiry(expireAtMs);
      check('engine reads', () =>
        this.#expected.current().checkValue(key, shown, (value) => (value && expiryOf(value)) === expireAtMs),
      );
      return found;
    };
    engine.get = async (key, view) => {
      const moment = momentOf(view);
      const value = await get.call(engine, key, view);
      checkValues(moment, [key], [value], view !== undefined);
      return value;
    };
    engine.getMany = async (keys, view) => {
      const moment = momentOf(view);
      const values = await getMany.call(engine, keys, view);
      checkValues(moment, keys, values, view !== undefined);
      return values;
    };
    engine.scan = async (options) => {
      const moment = momentOf(options.snapshot);
      const page = await scan.call(engine, options);
      check('engine pages', () => moment.checkPage(options, page));
      return page;
    };
    engine.snapshot = () => {
      const view = snapshot.call(engine);
      const close = view.close.bind(view);
      moments.set(view, this.#expected.now());
      this.#openViews.add(view);
      view.close = () => {
        moments.delete(view);
        this.#openViews.delete(view);
        close();
      };
      return view;
    };
  }
}

type Check = (what: string, body: () => void) => void;
