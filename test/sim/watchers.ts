/**
 * People who watch ranges while everything else goes on, with the client's own code. Now and then one stops and goes on from a
 * position that it remembers, as after a crash. What each was told is judged by `invariants/watch-oracle.ts`.
 */
import { utf8 } from '../../src/base/bytes.ts';
import { BraidError, GapError } from '../../src/client/core/errors.ts';
import type { Moment } from '../../src/changestream/progress-log.ts';
import { RawWatch, type WatchStart } from '../../src/changestream/watch.ts';
import type { HistoryAccess } from '../../src/changestream/history.ts';
import type { Rng } from '../../src/env/rng.ts';
import { nextOf } from '../support/raw-watch.ts';
import { keyName } from './case.ts';
import { violated } from './invariants/observed.ts';
import type { WatchLife, WatchOracle } from './invariants/watch-oracle.ts';
import { WALL_START_MS } from './sim-clock.ts';

export const READY_MS = 4_000;
const PAUSE_MS = 100;
/** Positions remembered, of which any may be the one that was saved. */
const REMEMBERED_MAX = 12;
/** Time that watchers have to see everything once all is healed. */
const CATCH_UP_MS = 60_000;
const LOOK_MS = 250;
/** Some watchers stay away for up to this long between two watches, which is longer than a short retention. */
const ABSENCE_MS = 2_500;

export interface WatchersHost {
  readonly cluster: {
    readonly scheduler: { readonly nowMs: number };
    sleep(ms: number): Promise<void>;
    /** These two let the world run meanwhile. */
    run<T>(promise: Promise<T>): Promise<T>;
    advance(ms: number): Promise<void>;
  };
  readonly access: (rng: Rng) => HistoryAccess;
  /** First key and end of the range of which nothing may be forgotten. */
  readonly kept: readonly [string, string] | undefined;
  readonly timesAgree: boolean;
  readonly keys: number;
  readonly watchers: number;
  readonly oracle: WatchOracle;
  /** Effective operations of the whole cluster so far. */
  readonly seq: () => number;
  readonly count: (what: string) => void;
}

/** Behind the first `count` changes of a life. */
interface Remembered {
  readonly moment: Moment;
  readonly count: number;
}

interface Course {
  readonly life: WatchLife;
  readonly start: WatchStart;
}

class Watcher {
  readonly #host: WatchersHost;
  readonly #rng: Rng;
  readonly #access: HistoryAccess;
  readonly #name: string;
  #isSlow: boolean;
  #isHurried = false;
  #lives = 0;
  #life: WatchLife | undefined;
  #remembered: Remembered[] = [];
  #watch: RawWatch | undefined;
  #isStopped = false;
  #running: Promise<void> = Promise.resolve();

  constructor(host: WatchersHost, name: string, rng: Rng) {
    this.#host = host;
    this.#name = name;
    this.#rng = rng;
    const access = host.oracle.partitions.overhear(host.access(rng.fork('core')));
    this.#access = {
      ...access,
      checkUnchanged: async (...args) => {
        const answer = await access.checkUnchanged(...args);
        host.count(answer.isUnchanged ? 'watch-proved-unchanged' : 'watch-not-proved');
        return answer;
      },
    };
    this.#isSlow = rng.chance(0.3);
  }

  start(): void {
    this.#isStopped = false;
    this.#running = this.#run();
    // Told by `stop`.
    this.#running.catch(() => {});
  }

  /** The time to catch up is the cluster's: a slow reader would sleep through it behind a thousand changes. */
  hurry(): void {
    this.#isSlow = false;
    this.#isHurried = true;
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#watch?.close();
    await this.#running;
  }

  /** See {@link WatchOracle.judge}. */
  get missing(): string | undefined {
    return this.#life === undefined ? undefined : this.#host.oracle.judge(this.#life);
  }

  async #run(): Promise<void> {
    await this.#host.cluster.sleep(this.#rng.float() * PAUSE_MS);
    while (!this.#isStopped) {
      try {
        await this.#watchOnce();
        if (!this.#isStopped && !this.#isHurried && this.#rng.chance(0.3)) {
          this.#watch?.close();
          await this.#host.cluster.sleep(this.#rng.float() * ABSENCE_MS);
        }
      } catch (error) {
        if (error instanceof GapError) {
          this.#onGap(error);
        } else if (!(error instanceof BraidError)) {
          throw error;
        }
        await this.#host.cluster.sleep(this.#rng.float() * PAUSE_MS);
      } finally {
        this.#watch?.close();
      }
    }
  }

  /** H3: history is kept as long as was promised. Only who asks for a time before the recording began may hear of a gap. */
  #onGap(error: GapError): void {
    if (this.#life === undefined) {
      this.#host.count('watch-too-early');
      return;
    }
    this.#host.count('watch-forgotten');
    void this.missing;
    const { kept } = this.#host;
    const { start, end } = this.#life;
    if (kept !== undefined && start >= kept[0] && (kept[1] === '' || (end !== '' && end <= kept[1]))) {
      violated('H3', `${this.#life.name}: ${error.message}, although all is kept`);
    }
    this.#life = undefined;
    this.#remembered = [];
  }

  #newLife(): Course {
    const rng = this.#rng;
    const { keys, cluster, kept = ['', ''] } = this.#host;
    const i = rng.below(keys);
    // A range of one key is often quiet while its region is busy.
    const [start, end] = rng.chance(0.4)
      ? kept
      : [keyName(i), keyName(i + 1 + (rng.chance(0.5) ? 0 : rng.below(keys)))];
    const kind = rng.float();
    const fromTs = BigInt(Math.floor(WALL_START_MS + cluster.scheduler.nowMs - rng.float() * 2_000)) << 18n;
    const isBack = kind >= 0.6 && kind < 0.8;
    const from = isBack ? String(fromTs) : kind < 0.6 ? 'now' : 'the earliest';
    return {
      life: {
        name: `watch ${this.#name}.${++this.#lives} of [${start}, ${end}) from ${from}`,
        start,
        end,
        fromSeq: Number.MAX_SAFE_INTEGER,
        fromTs: isBack ? fromTs : undefined,
        keepsPrevious: rng.chance(0.3),
        seen: [],
        completeTs: 0n,
      },
      start: isBack ? { type: 'time', ts: fromTs } : { type: kind < 0.6 ? 'now' : 'earliest' },
    };
  }

  /** Back to a remembered position; what was told behind it comes once more. */
  #resumed(): Course | undefined {
    const life = this.#life;
    const saved = life === undefined ? undefined : this.#rng.pick(this.#remembered);
    if (life === undefined || saved === undefined) {
      return undefined;
    }
    life.seen.length = saved.count;
    life.completeTs = 0n;
    this.#remembered = [saved];
    return { life, start: { type: 'position', position: saved.moment.encode() } };
  }

  async #watchOnce(): Promise<void> {
    const { life, start } = this.#resumed() ?? this.#newLife();
    const watch = new RawWatch({
      access: this.#access,
      range: { start: utf8(life.start), end: utf8(life.end) },
      start,
      keepsPrevious: life.keepsPrevious,
      signal: undefined,
    });
    this.#watch = watch;
    await watch.ready;
    this.#host.count(start.type === 'position' ? 'watch-resumed' : 'watch');
    if (this.#life === undefined) {
      // What was committed before is in the model by then.
      await this.#host.cluster.sleep(0.01);
      life.fromSeq = this.#host.seq();
      this.#life = life;
      this.#remembered = [{ moment: watch.moment, count: 0 }];
    }
    await this.#follow(watch, life);
  }

  async #follow(watch: RawWatch, life: WatchLife): Promise<void> {
    const restartAfter = this.#rng.chance(0.6) ? 1 + this.#rng.below(40) : Number.POSITIVE_INFINITY;
    for (let i = 0; i < restartAfter; i++) {
      const next = await nextOf(watch, true);
      if (next === undefined) {
        return;
      }
      if (next !== 'progress') {
        this.#host.oracle.onChange(life, next.change);
      } else if (this.#host.timesAgree) {
        this.#host.oracle.onProgress(life, watch.revision);
      }
      this.#remembered.push({ moment: watch.moment, count: life.seen.length });
      if (this.#remembered.length > REMEMBERED_MAX) {
        this.#remembered.shift();
      }
      if (this.#isSlow) {
        await this.#host.cluster.sleep(this.#rng.float() * PAUSE_MS);
      }
    }
  }
}

export class Watchers {
  readonly #host: WatchersHost;
  readonly #all: readonly Watcher[];

  constructor(host: WatchersHost, rng: Rng) {
    this.#host = host;
    this.#all = Array.from(
      { length: host.watchers },
      (_, i) => new Watcher(host, String(i + 1), rng.fork(`watcher-${i}`)),
    );
  }

  start(): void {
    for (const watcher of this.#all) {
      watcher.start();
    }
  }

  /** Nobody watches while the cluster comes to rest. */
  async stop(): Promise<void> {
    await this.#host.cluster.run(Promise.all(this.#all.map((watcher) => watcher.stop())));
  }

  /** Everybody goes on where he was and must see the rest. */
  async finish(): Promise<void> {
    const { cluster } = this.#host;
    for (const watcher of this.#all) {
      watcher.hurry();
    }
    this.start();
    const deadlineMs = cluster.scheduler.nowMs + CATCH_UP_MS;
    let missing: string | undefined;
    do {
      await cluster.advance(LOOK_MS);
      missing = this.#all.map((watcher) => watcher.missing).find((text) => text !== undefined);
    } while (missing !== undefined && cluster.scheduler.nowMs < deadlineMs);
    await this.stop();
    if (missing !== undefined) {
      violated('H1', missing);
    }
    this.#host.oracle.partitions.judge(this.#host.timesAgree);
    this.#host.count('watchers-at-the-end');
  }
}
