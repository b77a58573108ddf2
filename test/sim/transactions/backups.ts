/**
 * Histories of the profile `backup`. One client creates backup after backup, a second one restores them under other prefixes, and a
 * third one writes. Its first transaction arrives at a random moment, usually in the middle of a backup. All of them suffer the
 * faults of the profile `transactions`, and the object store is slow, fails, and loses replies. Interrupted work is resumed.
 *
 *   B1  From the moment that a manifest exists, the backup is intact.
 *   B2  A restore returns every key that was acknowledged before the backup began, with its value and expiry, and nothing unwritten.
 *   B3  A restore shows every transaction entirely or not at all.
 *   B4  No backup or restore is refused, and all of them finish after the faults have ended.
 *   B5  A restore that has an inserted key also has all that were acknowledged before that key was sent.
 */
import { BackupError, createBackup, ObjectWriteError, restoreBackup, verifyBackup } from '../../../src/backup/index.ts';
import { AppError } from '../../../src/base/app-error.ts';
import { fromUtf8, prefixEnd, utf8 } from '../../../src/base/bytes.ts';
import { utf8Codec } from '../../../src/client/kv/codecs.ts';
import { sleep } from '../../../src/env/clock.ts';
import type { Rng } from '../../../src/env/rng.ts';
import { MemoryObjectStore, type StoreCall } from '../../support/memory-object-store.ts';
import type { SimCase } from '../case.ts';
import { toBytes } from '../full-clients.ts';
import { ClientDiedError, type ClientProcess } from '../full-cluster.ts';
import type { RunResult } from '../run-result.ts';
import { WorldError } from '../world-error.ts';
import type { RunOptions } from '../world.ts';
import { drawTxnCase } from './case.ts';
import { order } from './faults.ts';
import { TxnWorld } from './world.ts';

const DURATION_MS = 5_000;
const PREFIX = 'd';
/** Regions are split at these prefixes. Each has two accounts, a value that expires, and the keys that the writer inserts. */
const SHARDS = ['d0', 'd1', 'd2', 'd3', 'd4', 'd5'];
const ACCOUNTS = SHARDS.flatMap((shard) => [`${shard}/account`, `${shard}/savings`]);
const BALANCE = 100;
const EXPIRY_AFTER_MS = 86_400_000;
const STORE_FAILURE_CHANCE = 0.04;
const ATTEMPTS_MAX = 200;
const MERGE_MS = 30;
const MANIFEST = 'manifest.json';

export function drawBackupCase(seed: number): SimCase {
  const { config, schedule } = drawTxnCase(seed, DURATION_MS);
  return {
    seed,
    profile: 'backup',
    config: {
      ...config,
      clients: 3,
      regionsMax: 8,
      splitAtStart: 0,
      splitPoints: SHARDS,
      transactions: {
        ...config.transactions!,
        isWatched: false,
        lateWatchMs: undefined,
        historyMs: 1_500,
        deathChance: 0.003,
      },
    },
    // With all faults, too few backups would finish.
    schedule: schedule.filter(
      ({ kind }, i) => kind !== 'wall-jump' && (kind === 'merge' || kind === 'split' || i % 2 === 0),
    ),
  };
}

interface Backup {
  readonly name: string;
  readonly store: MemoryObjectStore;
  /** The keys that were acknowledged before its first attempt. */
  readonly required: readonly string[];
}

class BackupWorld extends TxnWorld {
  /** The value and expiry of each key that may have been written, except for the accounts. These keys never change. */
  readonly #written = new Map<string, string>();
  readonly #acknowledged: string[] = [];
  /** How many keys had been acknowledged when each inserted key was sent. */
  readonly #predecessors = new Map<string, number>();
  readonly #finished: Backup[] = [];
  readonly #clients = new Map<number, ClientProcess>();
  #restored = 0;
  #connections = 0;

  override async begin(): Promise<ClientProcess> {
    const { cluster } = this;
    const own = await super.begin();
    const expireAtMs = Math.floor(own.host.clock.wallMs()) + EXPIRY_AFTER_MS;
    const entries = SHARDS.flatMap((shard) => [
      { key: utf8(`${shard}/account`), value: utf8(String(BALANCE)) },
      { key: utf8(`${shard}/savings`), value: utf8(String(BALANCE)) },
      { key: utf8(`${shard}/expiring`), value: utf8(shard), expireAtMs },
    ]);
    const outcomes = await this.pump(
      own.braid.admin().regionData({ timeoutMs: 60_000 }).write(entries),
      120_000,
      'the first writes',
    );
    if (outcomes.some(({ type }) => type !== 'written')) {
      throw new WorldError('liveness', 'the first writes failed');
    }
    for (const shard of SHARDS) {
      this.#written.set(`${shard}/expiring`, `${shard} ${expireAtMs}`);
      this.#acknowledged.push(`${shard}/expiring`);
    }
    const keys = SHARDS.filter((_, i) => i % 2 === 1).map(toBytes);
    cluster.ledRegions().forEach((region) => order(cluster, region, { type: 'split', keys }));
    return own;
  }

  protected override async work(n: number): Promise<void> {
    const rng = this.cluster.rng.fork(`client-${n}`);
    const firstTransactionMs = this.cluster.scheduler.nowMs + DURATION_MS * (0.3 + rng.float());
    const nearShare = rng.pick([0.3, 1, 1]);
    let transfers = 0;
    while (!this.isOver) {
      if (n === 0) {
        await this.#createNext(n, rng);
      } else if (n === 1) {
        await this.#restoreNext(n, rng);
      } else {
        const isTransfer = this.cluster.scheduler.nowMs > firstTransactionMs && rng.chance(0.7);
        if (isTransfer && nearShare === 1 && (transfers++ === 0 || rng.chance(0.1))) {
          await this.#mergeTwo(rng);
        }
        await this.#attempt(n, (client) =>
          isTransfer
            ? transfer(client, rng, this.#accountsOfTransfer(rng, rng.chance(nearShare)))
            : this.#insert(client, rng),
        );
      }
      await this.sleep(rng.below(40));
    }
  }

  /** Restores the remaining backups, and compares all restored copies with what was written. */
  protected override async readAll(own: ClientProcess): Promise<void> {
    const rng = this.cluster.rng.fork('last-restores');
    while (this.#restored < this.#finished.length) {
      await this.#restoreNext(1, rng);
    }
    for (const backup of this.#finished) {
      this.#compare(backup, await this.#readCopy(own, backup));
    }
    for (const client of this.#clients.values()) {
      await client.braid.close().catch(() => {});
      client.kill();
    }
    // The backups of dead clients would delay the end of the history by ten minutes.
    const { transactions } = own.braid.admin();
    await this.#repeatUntil('releasing the safe points', () =>
      transactions
        .status()
        .then(({ services }) => Promise.all(services.map(({ id }) => transactions.release(id))))
        .then(
          () => true,
          () => false,
        ),
    );
  }

  /** Runs one attempt on the worker's client, which is replaced if it has died. Returns whether the attempt succeeded. */
  async #attempt(worker: number, run: (client: ClientProcess) => Promise<unknown>): Promise<boolean> {
    const { cluster } = this;
    let client = this.#clients.get(worker);
    if (client === undefined || !cluster.clients.has(client)) {
      client = await cluster.connect(`client-${worker}-${++this.#connections}`, { timeoutMs: 1_500, lazy: true });
      this.#clients.set(worker, client);
    }
    try {
      await Promise.race([run(client), client.died]);
      this.counts.ok++;
      return true;
    } catch (error) {
      if (error instanceof BackupError) {
        throw new WorldError('B4', error.message);
      }
      if (!(error instanceof AppError || error instanceof ClientDiedError)) {
        throw error;
      }
      if (!cluster.clients.has(client)) {
        this.#clients.delete(worker);
      }
      this.counts.failed++;
      return false;
    }
  }

  async #repeatUntil(what: string, attempt: () => Promise<boolean>): Promise<void> {
    for (let attempts = 1; !(await attempt()); attempts++) {
      if (attempts === ATTEMPTS_MAX) {
        throw new WorldError('B4', `${what} has failed ${attempts} times`);
      }
      await this.sleep(20);
    }
  }

  /** A one-region transaction can divide a backup only if its region has merged after the backup read one of the two parts. */
  async #mergeTwo(rng: Rng): Promise<void> {
    const regions = this.cluster.ledRegions();
    const at = rng.below(Math.max(1, regions.length - 1));
    const [source, target] = [regions[at], regions[at + 1]];
    if (source !== undefined && target !== undefined) {
      order(this.cluster, source, { type: 'merge', target });
      await this.sleep(MERGE_MS);
    }
  }

  /** Returns accounts that are far apart, because a backup reads those at different times. */
  #accountsOfTransfer(rng: Rng, isNear: boolean): readonly string[] {
    if (!isNear) {
      return [ACCOUNTS.slice(0, SHARDS.length), ACCOUNTS.slice(SHARDS.length)].map((half) => rng.pick(half));
    }
    const near = this.keysOfOneRegion(ACCOUNTS, rng);
    // A split may have left an account alone.
    return near.length > 1 ? [near[0]!, near.at(-1)!] : [];
  }

  async #insert({ braid }: ClientProcess, rng: Rng): Promise<void> {
    const key = `${rng.pick(SHARDS)}/inserted/${this.#written.size}`;
    this.#written.set(key, `${key} undefined`);
    this.#predecessors.set(key, this.#acknowledged.length);
    await braid.put(key, key);
    this.#acknowledged.push(key);
  }

  async #createNext(worker: number, rng: Rng): Promise<void> {
    const store = new MemoryObjectStore();
    // A target of one byte gives each page its own file.
    store.objectBytesTarget = rng.pick([1, Infinity]);
    const backup: Backup = { name: `r${this.#finished.length}/`, store, required: [...this.#acknowledged] };
    const options = {
      prefixes: [PREFIX],
      concurrency: rng.pick([1, 2, 4]),
      documents: rng.chance(0.5),
    };
    let atManifest: MemoryObjectStore | undefined;
    await this.#repeatUntil(`the backup ${backup.name}`, async () => {
      await this.#attempt(worker, (client) => {
        const failSometimes = ({ type, name }: StoreCall): void => {
          if (type === 'create' && !this.isOver && rng.chance(STORE_FAILURE_CHANCE)) {
            throw new ObjectWriteError(name, 'an injected fault');
          }
        };
        // The delay is on the client's clock, so that the call dies with the client.
        store.before = async (call) => {
          await sleep(
            client.host.clock,
            call.name.startsWith('range-') && call.type === 'create' ? rng.below(120) : 1,
            'object-store',
          );
          failSometimes(call);
        };
        store.after = (call) => {
          atManifest = call.name === MANIFEST ? new MemoryObjectStore(store.objects) : atManifest;
          failSometimes(call);
        };
        const onEvent = ({ type }: { readonly type: string }): void => {
          if (type === 'resumed' || type === 'restarted') {
            this.countCheck(`backups ${type}`);
          }
        };
        return createBackup(client.braid, store, { ...options, onEvent });
      });
      return atManifest !== undefined;
    });
    store.before = () => {};
    const { problems } = await verifyBackup(atManifest as MemoryObjectStore);
    if (problems.length > 0) {
      throw new WorldError('B1', `when the manifest of ${backup.name} appeared, ${problems.join('; ')}`);
    }
    this.countCheck('backups finished');
    this.#finished.push(backup);
  }

  async #restoreNext(worker: number, rng: Rng): Promise<void> {
    const backup = this.#finished[this.#restored];
    if (backup !== undefined) {
      const options = { toPrefix: backup.name, onConflict: rng.pick(['refuse', 'keep', 'replace'] as const) };
      await this.#repeatUntil(`the restore of ${backup.name}`, () =>
        this.#attempt(worker, ({ braid }) => restoreBackup(braid, backup.store, options)),
      );
      this.#restored++;
    }
  }

  /** Returns the value and expiry of each restored key, under its original name. */
  async #readCopy({ braid }: ClientProcess, { name }: Backup): Promise<Map<string, string>> {
    const copy = new Map<string, string>();
    const read = async (): Promise<boolean> => {
      for await (const part of braid
        .admin()
        .regionData()
        .parts({ start: utf8(name), end: prefixEnd(utf8(name)) })) {
        for await (const page of part) {
          for (const { key, value, expireAtMs } of page) {
            copy.set(fromUtf8(key).slice(name.length), `${fromUtf8(value)} ${expireAtMs}`);
          }
        }
      }
      return true;
    };
    await this.#repeatUntil(`reading ${name}`, () => read().catch(() => false));
    return copy;
  }

  #compare({ name, required }: Backup, copy: ReadonlyMap<string, string>): void {
    const missing = [...ACCOUNTS, ...required].filter((key) => !copy.has(key));
    const wrong = [...copy].filter(([key, value]) => !ACCOUNTS.includes(key) && this.#written.get(key) !== value);
    if (missing.length + wrong.length > 0) {
      throw new WorldError(
        'B2',
        `${name} lacks [${missing.join(', ')}], and has the wrong entries [${wrong.join('; ')}]`,
      );
    }
    const balances = ACCOUNTS.map((key) => Number.parseInt(copy.get(key) as string));
    if (balances.reduce((sum, balance) => sum + balance) !== BALANCE * ACCOUNTS.length) {
      throw new WorldError('B3', `the accounts of ${name} have the balances ${balances.join(', ')}`);
    }
    const earlier = this.#acknowledged.slice(
      0,
      Math.max(...[...copy.keys()].map((key) => this.#predecessors.get(key) ?? 0)),
    );
    const skipped = earlier.filter((key) => !copy.has(key));
    if (skipped.length > 0) {
      throw new WorldError('B5', `${name} lacks [${skipped.join(', ')}], but has a later key`);
    }
    this.countCheck('restores compared');
  }
}

/** Moves money from the first account to the second. */
function transfer({ braid }: ClientProcess, rng: Rng, keys: readonly string[]): Promise<unknown> {
  const amount = 1 + rng.below(9);
  return braid.withCodec({ value: utf8Codec }).transaction(async (tx) => {
    const balances = await tx.getMany(keys);
    keys.forEach((key, i) => tx.put(key, String(Number(balances[i]) + (i === 0 ? -amount : amount))));
  });
}

export const runBackups = (simCase: SimCase, options: RunOptions = {}): Promise<RunResult> =>
  new BackupWorld(simCase, options).runToResult();
