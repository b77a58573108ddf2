/**
 * Overwrites and deletes large values in two regions, with and without TTLs, while a watch follows them. No watch asks for previous
 * values, because the stores would then read whole values instead of their pointers.
 */
import { setTimeout as pause } from 'node:timers/promises';
import { expect } from 'vitest';
import { errorCode } from '../../jepsen-lite/perform.ts';
import { createRng } from '../../src/env/rng.ts';
import { type Braid, type Change, prefix, utf8, type Watch } from '../../src/index.ts';
import { tsMs } from '../../src/meta/timestamp.ts';
import { numbered } from '../support/stubs.ts';
import { type TestCluster, waitFor } from './cluster.ts';
import { ctl } from './ctl.ts';
import { checkChanges, type KeyHistory, type Write } from './key-model.ts';

const RANGE = prefix('load/');
const REGIONS = ['load/a', 'load/b'] as const;
const WRITERS = 8;
const STAGES_MAX = 12;
/** Each stage adds keys that still have their initial values. */
const KEYS_PER_STAGE = 8 * WRITERS;
const WRITES_PER_STAGE = 250;
const WRITES_MAX = 200_000;
const LONG_TTL_MS = 3_600_000;
/** The short TTLs end before the next write, around it, and while a store restarts. */
const TTLS_MS = [undefined, undefined, LONG_TTL_MS, LONG_TTL_MS, 1, 30, 2_000];
const CASES = [
  'put absent',
  'put permanent',
  'put expiring',
  'put expired',
  'delete permanent',
  'delete expiring',
  'expiry',
];

/** With this setting, most replaced values are not in the store's caches. */
export const SMALL_CACHE = 'storage.block-cache=256KiB';
/** The environment of a store that reads ahead. */
export const COLD_DISK: Readonly<Record<string, string>> = {
  NODE_OPTIONS: `--import=${new URL('./cold-disk.js', import.meta.url).href}`,
};

type Seen = Change<string, string>;

const largeValue = (name: string): string => name.padEnd(1024, '.');

/** Changes of different regions arrive in any order, and positions depend on that order. */
const comparable = (changes: readonly Seen[]): object[] =>
  changes.map((change) => ({ ...change, position: '' })).sort((a, b) => a.key!.localeCompare(b.key!));

export class WatchedLoad implements AsyncDisposable {
  readonly #cluster: TestCluster;
  readonly #client: Braid;
  readonly #db: Braid<string, string>;
  readonly #keys: readonly KeyHistory[];
  readonly #watch: Watch<string, string>;
  readonly #start: string;
  readonly #changes: Seen[] = [];
  readonly #failures: unknown[] = [];
  readonly #writers: Promise<unknown>;
  #stage = 1;
  #acknowledged = 0;
  #isStopping = false;

  /** Writes the initial values before anything records them, and then starts the watch and the writers. */
  static async start(cluster: TestCluster, client: Braid): Promise<WatchedLoad> {
    const db = client.withCodec({ key: utf8, value: utf8 });
    await Promise.all(['balance-leader', 'merge-checker'].map((name) => client.admin().setSwitch(name, false)));
    await ctl(cluster, 'region', 'split', String((await client.locate(REGIONS[1])).id), '--key', REGIONS[1], '--wait');
    const keys = await Promise.all(
      numbered(STAGES_MAX * KEYS_PER_STAGE, async (i) => {
        const [key, value] = [`${REGIONS[i % 2]}/${i}`, largeValue(`initial ${i}`)];
        await db.put(key, value, { ttlMs: i % 3 === 0 ? LONG_TTL_MS : undefined });
        const { expireAtMs } = (await db.get(key, { details: true }))!;
        return { key, initial: { value, expireAtMs }, writes: [] };
      }),
    );
    const watch = db.watch(RANGE);
    await watch.ready;
    return new WatchedLoad(cluster, client, keys, watch);
  }

  private constructor(cluster: TestCluster, client: Braid, keys: readonly KeyHistory[], watch: Watch<string, string>) {
    this.#cluster = cluster;
    this.#client = client;
    this.#db = client.withCodec({ key: utf8, value: utf8 });
    this.#keys = keys;
    this.#watch = watch;
    this.#start = watch.position;
    const fail = (error: unknown): void => void this.#failures.push(error);
    this.#follow().catch(fail);
    this.#writers = Promise.all(numbered(WRITERS, (writer) => this.#write(writer).catch(fail)));
  }

  async #follow(): Promise<void> {
    for await (const change of this.#watch) {
      this.#changes.push(change);
    }
  }

  async #write(writer: number): Promise<void> {
    const rng = createRng(writer);
    let index = writer;
    for (let n = 0; n < WRITES_MAX / WRITERS && !this.#isStopping; n++) {
      // A second write to the same key often finds an expired value that the store has not removed yet.
      if (rng.chance(0.7)) {
        index = writer + WRITERS * rng.below((this.#stage * KEYS_PER_STAGE) / WRITERS);
      }
      const { key, writes } = this.#keys[index]!;
      // A write with an unknown outcome could still overtake a later one.
      if (writes.at(-1)?.isAcknowledged === false) {
        continue;
      }
      const name = `${writer}/${n}`;
      const value = rng.chance(0.2) ? undefined : rng.chance(0.1) ? name : largeValue(name);
      const write: Write = { value, ttlMs: rng.pick(TTLS_MS), isAcknowledged: false };
      writes.push(write);
      try {
        await (value === undefined ? this.#db.delete(key) : this.#db.put(key, value, { ttlMs: write.ttlMs }));
        write.isAcknowledged = true;
        this.#acknowledged++;
      } catch (error) {
        if (errorCode(error) !== 'UndeterminedResult') {
          throw error;
        }
      }
      // The pause leaves processor time to the stores that are starting.
      await pause(rng.below(30));
    }
  }

  async #until(what: string, isMet: () => boolean): Promise<void> {
    await waitFor(what, () => this.#failures.length > 0 || isMet(), 90_000);
    expect(this.#failures).toEqual([]);
  }

  /** Adds untouched keys to the load, and waits for more acknowledged writes. */
  async nextStage(): Promise<void> {
    expect(++this.#stage).toBeLessThanOrEqual(STAGES_MAX);
    const goal = this.#acknowledged + WRITES_PER_STAGE;
    await this.#until('more writes', () => this.#acknowledged >= goal);
  }

  /** Moves the leadership of both regions, so that this store serves the writes and the watches. */
  async leadFrom(storeId: number): Promise<void> {
    for (const key of REGIONS) {
      await waitFor(`store ${storeId} to lead ${key}`, async () => {
        const { id, leader } = await this.#client.locate(key);
        if (leader?.storeId !== storeId) {
          await this.#client.admin().transferLeader(id, storeId);
        }
        return leader?.storeId === storeId;
      });
    }
  }

  /** Stops the writers, and compares the running watch, and the data and history of every store, with the model. */
  async stopAndCheck(): Promise<void> {
    await this.#settle();
    const cases = new Set<string>();
    const expected = Object.fromEntries(REGIONS.map((key): [string, unknown] => [key, { value: 'end' }]));
    for (const history of this.#keys) {
      const changes = this.#changes.filter(({ key }) => key === history.key);
      expected[history.key] = checkChanges(history, changes, cases);
    }
    expect([...cases]).toEqual(expect.arrayContaining(CASES));

    // Each replica decides `existed` for its own history.
    for (const { id } of this.#cluster.stores) {
      await this.leadFrom(id);
      const entries = await this.#db.scan(RANGE, { details: true }).toArray();
      const content = Object.fromEntries(entries.map(({ key, value, expireAtMs }) => [key, { value, expireAtMs }]));
      expect(content, `the data of store ${id}`).toEqual(expected);
      await this.#expectHistory(this.#start, this.#changes);
    }
    const middle = this.#changes[this.#changes.length >> 1]!.revision;
    await this.#expectHistory(
      middle,
      this.#changes.filter(({ revision }) => revision > middle),
    );
    if (process.env['BRAID_TEST_FIGURES'] !== undefined) {
      const sent = this.#keys.flatMap(({ writes }) => writes).length;
      process.stdout.write(`${this.#acknowledged} of ${sent} writes acknowledged, ${this.#changes.length} changes\n`);
    }
  }

  /** Waits until the watch has delivered everything, and no value is about to expire. */
  async #settle(): Promise<void> {
    this.#isStopping = true;
    await this.#writers;
    await Promise.all(REGIONS.map((key) => this.#db.put(key, 'end')));
    const expiresSoon = (change: Seen): boolean =>
      change.type === 'put' && (change.expiresAt ?? Infinity) < tsMs(change.revision) + LONG_TTL_MS / 2;
    await this.#until('the last writes and expiries', () => {
      const latest = new Map(this.#changes.map((change) => [change.key, change]));
      return REGIONS.every((key) => latest.has(key)) && ![...latest.values()].some(expiresSoon);
    });
  }

  async #expectHistory(from: string | bigint, expected: readonly Seen[]): Promise<void> {
    const seen: Seen[] = [];
    for await (const change of this.#db.watch(RANGE, { from, signal: AbortSignal.timeout(60_000) })) {
      if (seen.push(change) === expected.length) {
        break;
      }
    }
    const actual = comparable(seen);
    comparable(expected).forEach((change, i) => expect(actual[i]).toEqual(change));
  }

  /** Destroys the client, so that no writer waits for a cluster that a failed test has left stopped. */
  async [Symbol.asyncDispose](): Promise<void> {
    this.#isStopping = true;
    this.#client.destroy();
    await this.#writers;
  }
}
