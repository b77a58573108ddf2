/**
 * Histories of the profile `observers`. They are short, and most of their transactions stay within one region. Clients append to lists
 * with transactions, atomic writes and plain writes, and read keys that expire. A TiKV client takes snapshots, and an archive makes
 * restore points. `observations.ts` turns those into transactions on lists too, so that one checker orders everything.
 *
 *   O1  One order of all transactions, plain calls, expiries, snapshots and restore points explains them, and agrees with real time.
 *   O2  After the faults have ended, the archive gets another restore point.
 */
import { checkCycles } from '../../../jepsen-lite/checker/transactions/cycles.ts';
import type { Problem } from '../../../jepsen-lite/checkers.ts';
import { type ListStep, operationsOf } from '../../../jepsen-lite/history.ts';
import { type Actor, after, sdkTransactor } from '../../../jepsen-lite/workloads/transactions/actor.ts';
import { APPEND } from '../../../jepsen-lite/workloads/transactions/append.ts';
import { createRng, type Rng } from '../../../src/env/rng.ts';
import type { SimCase } from '../case.ts';
import { toBytes, toText } from '../full-clients.ts';
import type { ClientProcess } from '../full-cluster.ts';
import { drawAction } from '../nemesis/faults.ts';
import { CALM_MS } from '../profiles/real-pd.ts';
import type { RunResult } from '../run-result.ts';
import { WorldError } from '../world-error.ts';
import type { RunOptions } from '../world.ts';
import { Archiver } from './archiver.ts';
import { ignoringFailure } from './archives.ts';
import { drawTxnCase, type KeyGroup } from './case.ts';
import { Observations } from './observations.ts';
import { tikvTransactor } from './tikv-client.ts';
import { TxnWorld } from './world.ts';

const DURATION_MS = 600;

const SPLIT_MS = 100;
const LIMIT_MS = 60_000;
const WRITERS = 3;
const GROUP: KeyGroup = { prefix: 'm', workload: 'append', plainShare: 0.5 };
/** All clients append to these lists. Regions split at them, and every other key begins with one of them. */
const SHARED_KEYS = ['m0', 'm1', 'm2', 'm3'];

const hasArchive = (seed: number): boolean => seed % 4 < 2;
const hasTikvReader = (seed: number): boolean => seed % 3 !== 0;

export function drawObserversCase(seed: number): SimCase {
  const { config, schedule } = drawTxnCase(seed, CALM_MS + DURATION_MS);
  const rng = createRng(seed).fork('case-observers');
  const watch = rng.fork('watch').pick(['resolved', 'late', ...Array<undefined>(5)]);
  const changes = Array.from({ length: 1 + rng.below(3) }, () =>
    drawAction(rng.pick(['merge', 'merge', 'split', 'transfer'] as const), DURATION_MS * 0.7 * rng.float(), rng),
  );
  return {
    seed,
    profile: 'observers',
    config: {
      ...config,
      durationMs: DURATION_MS,
      clients: WRITERS + 1,
      thinkMs: rng.pick([10, 20, 30]),
      delayMs: [0.1, rng.pick([1, 1, 3])],
      regionsMax: SHARED_KEYS.length,
      keys: SHARED_KEYS.length,
      splitPoints: SHARED_KEYS.slice(1),
      splitAtStart: rng.pick([3, 6]),
      transactions: {
        ...config.transactions!,
        groups: [GROUP],
        isWatched: watch === 'resolved',
        lateWatchMs: watch === 'late' ? rng.below(DURATION_MS / 2) : undefined,
        deathChance: 0,
      },
    },
    schedule: [...schedule.map((action) => ({ ...action, atMs: action.atMs - CALM_MS })), ...changes].toSorted(
      (a, b) => a.atMs - b.atMs,
    ),
  };
}

type Step = 'transaction' | 'atomic write' | 'put' | 'plain call' | 'auction';

/** A list that only one client writes, so that it can append without reading. */
interface OwnList {
  readonly key: string;
  readonly elements: string[];
}

/** A client that has not heard of a merge would take timestamps for keys on both sides, and make the whole region versioned. */
function inCachedRegion({ core }: ClientProcess, keys: readonly string[], rng: Rng): string[] {
  const region = core.router.cache.locate(toBytes(rng.pick(keys)));
  return keys.filter((key) => region?.contains(toBytes(key)) !== false);
}

class ObserversWorld extends TxnWorld {
  readonly #rng = this.cluster.rng.fork('observers');
  readonly #observations = new Observations(this.history, this.cluster.invariants.model.txn.ledger);
  /** The keys of all lists. */
  readonly #lists = [...SHARED_KEYS];
  /** A transaction across regions makes them versioned, so most histories have none. */
  readonly #farShare = this.#rng.pick([0, 0, 0, 0.02, 0.1]);
  /** Some histories have only one kind of write, so that the others cannot hide its faults. */
  readonly #steps = this.#rng.pick<readonly Step[]>([
    ['transaction', 'transaction', 'atomic write', 'put', 'plain call', 'auction'],
    ['transaction', 'transaction', 'atomic write', 'put', 'plain call', 'auction'],
    ['transaction', 'auction'],
    ['transaction', 'atomic write', 'atomic write'],
    ['put', 'put', 'plain call'],
  ]);
  readonly #hasStream = this.#rng.chance(0.15);
  readonly #archiver = hasArchive(this.simCase.seed) ? new Archiver(this) : undefined;
  #serial = 0;

  override async begin(): Promise<ClientProcess> {
    const own = await super.begin();
    // The first splits would divide the first transactions, and so make the regions versioned from the start.
    await this.pump(this.sleep(SPLIT_MS), LIMIT_MS, 'the first splits');
    if (this.#hasStream) {
      await this.pump(own.braid.admin().streams.create('all'), LIMIT_MS, 'creating a stream');
    }
    if (this.#archiver !== undefined) {
      await this.pump(this.#archiver.start(this.#rng), LIMIT_MS, 'the first restore point');
    }
    return own;
  }

  protected override async work(n: number): Promise<void> {
    const rng = this.cluster.rng.fork(`client-${n}`);
    if (n < WRITERS || hasTikvReader(this.simCase.seed)) {
      const client = await this.cluster.connect(`client-${n}`, { timeoutMs: 1_500, lazy: true });
      await (n < WRITERS ? this.#write(client, rng) : this.#readAsTikv(client, rng));
      client.kill();
    }
  }

  #newKey(sharedKey: string, kind: string): string {
    return `${sharedKey}/${kind}${this.#serial++}`;
  }

  #newList(sharedKey: string): OwnList {
    const key = this.#newKey(sharedKey, 'list');
    this.#lists.push(key);
    return { key, elements: [] };
  }

  async #write(client: ClientProcess, rng: Rng): Promise<void> {
    const own = new Map(SHARED_KEYS.map((key) => [key, this.#newList(key)]));
    while (!this.isOver) {
      const actor = this.actorOf(client, GROUP, rng, 'sdk', 'one-region');
      const isFar = rng.chance(this.#farShare);
      const step = rng.pick(this.#steps);
      if (step === 'transaction') {
        await this.#transact(actor, this.#someKeys(client, rng, isFar), 0.4);
      } else if (step === 'plain call') {
        await APPEND.step({ ...actor, plainShare: 1 });
      } else if (step === 'auction') {
        await this.#holdAuction(actor);
      } else {
        const near = isFar ? SHARED_KEYS : inCachedRegion(client, actor.nearKeys!, rng);
        const sharedKeys = step === 'put' ? [rng.pick(SHARED_KEYS)] : [...new Set([near[0]!, near.at(-1)!])];
        const lists = sharedKeys.map((key) => own.get(key)!);
        if (!(await this.#appendBlindly(actor, lists, step === 'atomic write'))) {
          // The write may still take effect, so the client no longer knows these lists.
          sharedKeys.forEach((key) => own.set(key, this.#newList(key)));
        }
      }
      this.#observations.noteAnswer();
      await this.sleep(rng.float() * 2 * this.simCase.config.thinkMs);
    }
  }

  /** Chooses among the lists and the newest keys that expire. */
  #someKeys(client: ClientProcess, rng: Rng, isFar: boolean): string[] {
    const all = [...this.#lists, ...this.#observations.expiringKeys.slice(-2)];
    const near = isFar ? all : inCachedRegion(client, this.keysOfOneRegion(all, rng), rng);
    return [...new Set([rng.pick(near), ...near.filter((key) => rng.chance(SHARED_KEYS.includes(key) ? 0.7 : 0.2))])];
  }

  /** Reads the keys, and appends to some of the shared lists among them. */
  #transact(
    { rng, db, transactor, record, unique }: Actor,
    keys: readonly string[],
    appendShare: number,
  ): Promise<unknown> {
    const appends = keys.filter((key) => SHARED_KEYS.includes(key) && rng.chance(appendShare));
    const steps: ListStep[] = [...keys.map((key) => ({ key })), ...appends.map((key) => ({ key, append: unique() }))];
    // The transactor of the world varies its reads, but pauses so long that few transactions would meet an expiry.
    const { transact, isolation } = rng.chance(0.2) ? transactor : sdkTransactor(db, 'serializable');
    return record({ f: 'lists', steps, isolation }, () =>
      transact(async (tx) => {
        const values = await tx.getMany(keys);
        const lists = keys.map((key, i) => this.#observations.listOf(key, values[i]));
        for (const { key, append } of steps.slice(keys.length)) {
          tx.set(key, [...lists[keys.indexOf(key)]!, append].join(' '));
        }
        return { f: 'lists', lists };
      }),
    );
  }

  /** Returns whether the write was acknowledged. */
  async #appendBlindly({ db, record, unique }: Actor, lists: readonly OwnList[], isAtomic: boolean): Promise<boolean> {
    const append = unique();
    lists.forEach(({ elements }) => elements.push(append));
    const puts = lists.map(({ key, elements }) => ({ type: 'put', key, value: elements.join(' ') }) as const);
    const steps = lists.map(({ key }) => ({ key, append }));
    const answer = await record({ f: 'lists', steps, isolation: 'serializable' }, async () => {
      if (isAtomic) {
        const [result] = await db.writeMany(puts, { atomic: true });
        if (result?.type === 'failed') {
          throw result.error;
        }
      } else {
        await db.put(puts[0]!.key, puts[0]!.value);
      }
      return { f: 'lists', lists: [] };
    });
    return answer !== undefined;
  }

  /** Writes a key that expires soon. A bid reads it and appends just before the expiry, while two other transactions only read. */
  async #holdAuction(actor: Actor): Promise<void> {
    const { rng, db } = actor;
    const { scheduler } = this.cluster;
    const bids = rng.pick(SHARED_KEYS);
    const [key, ttlMs] = [this.#newKey(bids, 'auction'), 15 + rng.below(30)];
    const [callMs, callNs] = [scheduler.nowMs, this.history.nowNs()];
    if (await ignoringFailure(() => db.put(key, 'open', { ttlMs }))) {
      this.#observations.addExpiry(key, callNs);
      this.countCheck('keys that expire');
      const writeMs = Math.min(ttlMs, scheduler.nowMs - callMs);
      const transact = async (offsetMs: number, appendShare: number): Promise<void> => {
        await this.sleep(Math.max(0, callMs + ttlMs + offsetMs - scheduler.nowMs));
        await this.#transact(actor, [key, bids], appendShare);
      };
      const offsetsMs = [-writeMs * rng.float(), 0, (writeMs / 2) * rng.float()];
      await Promise.all(offsetsMs.map((offsetMs, n) => transact(offsetMs, n === 0 ? 1 : 0)));
    }
  }

  /** Its reads make regions versioned, so it begins late. It may first read one region, which can then merge with a plain one. */
  async #readAsTikv({ core }: ClientProcess, rng: Rng): Promise<void> {
    const { look } = tikvTransactor(core, rng, () => {}, { isStrict: false });
    const read = async (prefix: string, pauseMs: number): Promise<void> => {
      const keys = [...this.#lists, ...this.#observations.expiringKeys.slice(-2)]
        .filter((key) => key.startsWith(prefix))
        .sort();
      const snapshot = this.#observations.beginSnapshot();
      const isRead = await ignoringFailure(() =>
        look(async (reader) => {
          this.countCheck('timestamps of a TiKV client');
          const returnNs = this.history.nowNs();
          await this.sleep(pauseMs);
          const rows = rng.chance(0.3) ? new Map(await reader.scan(keys[0]!, after(keys.at(-1)!), false)) : undefined;
          const values = rows === undefined ? await reader.getMany(keys) : keys.map((key) => rows.get(key));
          snapshot.end(returnNs, new Map(keys.map((key, i) => [key, values[i]])));
        }),
      );
      this.countCheck(isRead ? 'snapshots of a TiKV client' : 'failed snapshots of a TiKV client');
    };
    if (rng.chance(0.6)) {
      await read(rng.pick(SHARED_KEYS), 0);
    }
    await this.sleep(DURATION_MS * 0.6 * rng.float());
    for (let pauseMsMax = 250; !this.isOver; pauseMsMax = rng.pick([0, 30, 150])) {
      await read(rng.chance(0.7) ? '' : rng.pick(SHARED_KEYS), pauseMsMax * rng.float());
      await this.sleep(rng.below(60));
    }
  }

  protected override async readAll(own: ClientProcess): Promise<void> {
    const { record, db } = this.actorOf(own, GROUP, this.#rng);
    for await (const [point, values] of this.#archiver?.stop() ?? []) {
      this.#observations.addRestorePoint(point, new Map(this.#lists.map((key) => [key, values.get(key)])));
    }
    const steps = this.#lists.map((key) => ({ key }));
    const answer = await record({ f: 'lists', steps, isolation: 'per-key' }, async () => {
      const values = await db.getMany(this.#lists, { timeoutMs: LIMIT_MS });
      return { f: 'lists', lists: values.map((value) => (value === undefined ? [] : toText(value).split(' '))) };
    });
    if (answer === undefined) {
      throw new WorldError('liveness', `the last read fails: ${JSON.stringify(this.history.events.at(-1))}`);
    }
  }

  /** The other profiles wait until the cluster is at rest, which would cost more than the whole history. */
  override async finish(): Promise<void> {
    this.assertNoFailStop();
    const problems: Problem[] = [];
    checkCycles([...operationsOf(this.history.events), ...this.#observations.operations()], problems);
    if (problems[0] !== undefined) {
      throw new WorldError('O1', this.#observations.explain(problems[0].text));
    }
    this.#countRecordedCommits();
  }

  /** A region does not know who reads its changes. */
  #countRecordedCommits(): void {
    const { isWatched, lateWatchMs } = this.simCase.config.transactions!;
    const readers = {
      'a watch': isWatched || lateWatchMs !== undefined,
      'a stream': this.#hasStream,
      'an archive': this.#archiver !== undefined,
    };
    const commits = this.cluster.invariants.counts['one-region commits with a timestamp in a plain region'] ?? 0;
    for (const [reader] of Object.entries(readers).filter(([, isPresent]) => isPresent)) {
      this.countCheck(`one-region commits in a plain region with ${reader}`, commits);
    }
  }
}

export const runObservers = (simCase: SimCase, options: RunOptions = {}): Promise<RunResult> =>
  new ObserversWorld(simCase, options).runToResult();
