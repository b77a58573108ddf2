/**
 * Histories of the profile `archive`: the workloads and faults of the profile `transactions`, while an archive runs. One more client
 * writes values that expire, deletes keys and ranges, and uses the same keys in transactions. The archiver is killed and replaced, a
 * second one competes with it, its stream is dropped, and its object store is slow, fails, and loses replies.
 *
 *   A1  Whenever a manifest appears, everything that it needs is intact.
 *   A2 to A4  Every restore point matches the model of `archive-model.ts`, when it is new and again at the end.
 *   A5  After the faults have ended, the archive catches up, and an exact restore into the cluster returns its last point.
 *   A6  The archive has a hole only if changes were lost.
 *   A7  An archive makes no transaction take timestamps.
 */
import { isTemporary } from '../../../src/backup/archive/job.ts';
import { ArchiveTakenOverError } from '../../../src/backup/archive/writer.ts';
import { findPoint, restorableSpans } from '../../../src/backup/archive/points.ts';
import { keyRangeOf, type RestorePoint } from '../../../src/backup/archive/manifest.ts';
import { ArchiveReader } from '../../../src/backup/archive/reader.ts';
import { assemble, restoreArchive } from '../../../src/backup/archive/restore.ts';
import { ARCHIVE_DEFAULTS, runArchive, stopArchive } from '../../../src/backup/archive/run.ts';
import type { BackupEntry } from '../../../src/backup/format/entry-block.ts';
import { type ArchiveEvent, ObjectReadError, ObjectWriteError, verifyArchive } from '../../../src/backup/index.ts';
import { AppError } from '../../../src/base/app-error.ts';
import { utf8Codec } from '../../../src/client/kv/codecs.ts';
import type { Rng } from '../../../src/env/rng.ts';
import { isArchiveStream } from '../../../src/meta/archive.ts';
import type { ObjectStore } from '../../../src/objectstore/index.ts';
import { MemoryObjectStore, type StoreCall } from '../../support/memory-object-store.ts';
import type { SimCase } from '../case.ts';
import { toBytes, toText } from '../full-clients.ts';
import { ClientDiedError, type ClientProcess } from '../full-cluster.ts';
import type { RunResult } from '../run-result.ts';
import { WorldError } from '../world-error.ts';
import type { RunOptions } from '../world.ts';
import { ArchiveModel } from './archive-model.ts';
import { drawTxnCase } from './case.ts';
import { TxnWorld } from './world.ts';

const DURATION_MS = 4_000;
/** The keys of the client that the model follows. */
const KEYS = ['m/0', 'm/1', 'm/2', 'm/3', 'm/4', 'm/5'];
/** The prefix of the restored copy. No archive with a prefix covers it. */
const COPY = '~';
const STORE_FAILURE_CHANCE = 0.02;
const CATCH_UP_MS_MAX = 60_000;
const RESTORES_MAX = 20;

export function drawArchiveCase(seed: number): SimCase {
  const { config, schedule } = drawTxnCase(seed, DURATION_MS);
  return {
    seed,
    profile: 'archive',
    config: {
      ...config,
      clients: 4,
      splitPoints: [...(config.splitPoints ?? []), ...KEYS, ...KEYS],
      transactions: {
        ...config.transactions!,
        isWatched: false,
        lateWatchMs: undefined,
        styles: ['sdk', 'pessimistic'],
      },
    },
    // Each fault stops the restore points for a while, so with all of them there would be few.
    schedule: schedule.filter(({ kind }, i) => ['merge', 'split', 'retarget'].includes(kind) || i % 2 === 0),
  };
}

class ArchiveWorld extends TxnWorld {
  readonly #model = new ArchiveModel(this.cluster.invariants.model.txn.ledger);
  readonly #rng = this.cluster.rng.fork('archive');
  readonly #prefix = this.#rng.pick(['', '', 'm']);
  readonly #store = new MemoryObjectStore();
  /** The store just after each manifest was created. */
  readonly #moments: MemoryObjectStore[] = [];
  readonly #stop = new AbortController();
  readonly #settings = {
    ...ARCHIVE_DEFAULTS,
    keepMs: this.#rng.pick([600, 60_000]),
    baseEveryMs: this.#rng.pick([300, 1_000, 60_000]),
    intervalMs: this.#rng.pick([30, 100]),
    idleMs: 500,
    pollMs: 700,
    batchBytes: this.#rng.pick([100, 100_000]),
    log: { fullBytes: this.#rng.pick([500, 5_000]), segmentsCombined: 3, segmentsPerIndex: 2 },
  };
  #archivers = 0;
  #archiver: ClientProcess | undefined;
  #failure: Error | undefined;
  #wasStreamDropped = false;

  override async begin(): Promise<ClientProcess> {
    const own = await super.begin();
    this.#store.before = async (call) => {
      // A call can outlive its archiver.
      await this.sleep(this.#rng.chance(0.01) && !this.isOver ? 300 : this.#rng.below(4));
      this.#failSometimes(call);
    };
    this.#store.after = (call) => {
      if (call.type === 'create' && call.name.startsWith('manifests/')) {
        this.#moments.push(new MemoryObjectStore(this.#store.objects));
      }
      this.#failSometimes(call);
    };
    return own;
  }

  protected override work(n: number): Promise<void> {
    return n === 2 ? this.#write() : n === 3 ? this.#disturbArchive() : super.work(n);
  }

  protected override async readAll(own: ClientProcess): Promise<void> {
    await super.readAll(own);
    const { ledger } = this.cluster.invariants.model.txn;
    const [lastTs, endMs] = [ledger.issuedTs, this.cluster.scheduler.nowMs + CATCH_UP_MS_MAX];
    const newest = async (): Promise<ArchiveReader | undefined> => {
      const moment = this.#moments.at(-1);
      return moment && ArchiveReader.open(moment);
    };
    while (BigInt((await newest())?.manifest.newest?.ts ?? 0) <= lastTs) {
      if (this.#failure !== undefined || this.cluster.scheduler.nowMs > endMs) {
        throw (
          this.#failure ??
          new WorldError('A5', `the archive does not catch up: ${JSON.stringify((await newest())?.manifest)}`)
        );
      }
      await this.sleep(100);
    }
    this.#stop.abort();
    this.#archiver?.kill();
    const archive = (await newest()) as ArchiveReader;
    if (archive.manifest.holes.length > 0 && !this.#wasStreamDropped) {
      throw new WorldError('A6', JSON.stringify(archive.manifest.holes));
    }
    const watched = this.cluster.txnPaths()['path timestamps: watched'];
    if (watched !== undefined) {
      throw new WorldError('A7', `${watched} transactions took timestamps for a watch, but there is only an archive`);
    }
    await this.#checkPoints(archive);
    await stopArchive(own.braid, this.#store);
    await this.#checkRestore(own, archive);
  }

  #failSometimes({ type, name }: StoreCall): void {
    if (!this.isOver && this.#rng.chance(STORE_FAILURE_CHANCE)) {
      this.count('object store fails');
      throw type === 'read' || type === 'list'
        ? new ObjectReadError(name, 'an injected fault')
        : new ObjectWriteError(name, 'an injected fault');
    }
  }

  async #disturbArchive(): Promise<void> {
    const rng = this.#rng;
    const dropsStream = rng.chance(0.15);
    await this.sleep(rng.below(400));
    await this.#startArchiver();
    while (!this.isOver) {
      await this.sleep(rng.below(2_400));
      if (dropsStream && !this.#wasStreamDropped) {
        await this.#dropStream();
      } else if (!this.isOver) {
        const isKilled = rng.chance(0.6);
        this.count(isKilled ? 'archiver dies' : 'second archiver');
        if (isKilled) {
          this.#archiver?.kill();
        }
        await this.#startArchiver();
      }
    }
  }

  /** The last archiver that was started is started again whenever it exits, as a service manager would do. */
  async #startArchiver(): Promise<void> {
    const client = await this.cluster.connect(`archiver-${++this.#archivers}`, { timeoutMs: 500, lazy: true });
    this.#archiver = client;
    const run = async (): Promise<void> => {
      while (this.#archiver === client && !this.#stop.signal.aborted) {
        await this.#runArchiver(client);
        await this.sleep(10);
      }
      client.kill();
    };
    run().catch((error: unknown) => (this.#failure ??= error as Error));
  }

  /** A failure may end the archiver only while it starts. */
  async #runArchiver(client: ClientProcess): Promise<void> {
    let hasStarted = false;
    const onEvent = ({ type }: ArchiveEvent): void => {
      hasStarted = true;
      this.countCheck(`archive events: ${type}`);
    };
    const options = { prefix: this.#prefix === '' ? undefined : this.#prefix, signal: this.#stop.signal, onEvent };
    try {
      await Promise.race([
        runArchive(client.braid, storeOf(this.#store, client), options, this.#settings),
        client.died,
      ]);
    } catch (error) {
      if (error instanceof ArchiveTakenOverError && this.#archivers > 1) {
        this.countCheck('archivers that were taken over');
      } else if (!(error instanceof ClientDiedError || (!hasStarted && isTemporary(error)))) {
        throw error;
      }
    }
  }

  async #dropStream(): Promise<void> {
    const client = await this.cluster.connect('operator', { timeoutMs: 500, lazy: true });
    const { streams } = client.braid.admin();
    this.#wasStreamDropped = true;
    this.count('archive stream dropped');
    await ignoringFailure(async () => {
      for (const { name } of (await streams.list()).filter((stream) => isArchiveStream(stream.name))) {
        await streams.drop(name);
      }
    });
    client.kill();
  }

  async #write(): Promise<void> {
    const client = await this.cluster.connect('writer', { timeoutMs: 1_500, lazy: true });
    const rng = this.cluster.rng.fork('writer');
    const transactionShare = rng.pick([0, 0.05, 0.3, 0.8]);
    const isNear = rng.chance(0.6);
    for (let n = 0; !this.isOver; n++) {
      await ignoringFailure(() => this.#writeOnce(client, rng, `w${n}`, rng.chance(transactionShare), isNear));
      await this.sleep(rng.below(40));
    }
    client.kill();
  }

  /** @param isNear transactions stay within one region and delete no range, so they need no timestamps */
  #writeOnce(
    { braid }: ClientProcess,
    rng: Rng,
    value: string,
    isTransaction: boolean,
    isNear: boolean,
  ): Promise<void> {
    const db = braid.withCodec({ value: utf8Codec });
    const keys = isTransaction && isNear ? this.keysOfOneRegion(KEYS, rng) : KEYS;
    const [key, other] = [rng.pick(keys), rng.pick(keys)].sort() as [string, string];
    const range = { start: toBytes(key), end: toBytes(`${other}0`) };
    const covered = KEYS.filter((one) => one >= key && one <= other);
    const deleted = new Map<string, string | undefined>(covered.map((one) => [one, undefined]));
    const options = rng.chance(0.3) ? { ttlMs: rng.pick([50, 300, 100_000]) } : {};
    const kind = rng.pick(['put', 'put', 'put', 'put', 'put', 'delete', 'range']);
    if (isTransaction) {
      const deletesRange = kind === 'range' && !isNear;
      const values = new Map(deletesRange ? deleted : []).set(key, value).set(other, value);
      return this.#model.record(values, () =>
        db.transaction(async (tx) => {
          if (deletesRange) {
            tx.deleteRange(range);
          }
          [key, other].forEach((one) => tx.put(one, value, options));
        }),
      );
    }
    const one = rng.pick([key, other]);
    return kind === 'range'
      ? this.#model.record(deleted, () => db.deleteRange(range))
      : this.#model.record(new Map([[one, kind === 'put' ? value : undefined]]), () =>
          kind === 'put' ? db.put(one, value, options) : db.delete(one),
        );
  }

  async #checkPoints(last: ArchiveReader): Promise<void> {
    let checkedMs = 0;
    for (const [i, store] of this.#moments.entries()) {
      const archive = await ArchiveReader.open(store);
      const problems = i % 5 === 0 || store === last.store ? (await verifyArchive(store)).problems : [];
      if (problems.length > 0) {
        throw new WorldError('A1', problems.map(({ message }) => message).join('; '));
      }
      const sinceMs = store === last.store ? 0 : checkedMs;
      for (const point of await pointsAfter(archive, sinceMs)) {
        this.#model.check(point, await this.#entriesAt(archive, point), (key) => key.startsWith(this.#prefix));
        this.countCheck(point.untilMs > checkedMs ? 'restore points' : 'restore points checked again');
        checkedMs = Math.max(checkedMs, point.untilMs);
      }
    }
    const { indexes, bases, holes } = last.manifest;
    const reached = {
      'an index': indexes.length > 0,
      'a hole': holes.length > 0,
      'a pruned base': (bases[0]?.firstSequence ?? 0) > 1,
    };
    for (const [what] of Object.entries(reached).filter(([, isReached]) => isReached)) {
      this.countCheck(`archives with ${what}`);
    }
  }

  #entriesAt(archive: ArchiveReader, point: Pick<RestorePoint, 'untilMs'>): Promise<BackupEntry[]> {
    return entriesAt(archive, point, this.#rng.chance(0.1) ? 1_000 : Infinity);
  }

  /** Restores the oldest point and then the newest to the same place. */
  async #checkRestore({ braid }: ClientProcess, archive: ArchiveReader): Promise<void> {
    const spans = restorableSpans(archive.manifest);
    const lastMs = spans.at(-1)?.untilMs as number;
    for (const to of [spans[0]?.fromMs as number, lastMs]) {
      const restore = (): Promise<unknown> =>
        restoreArchive(
          braid,
          archive.store,
          { to, toPrefix: COPY, exact: true },
          { store: new MemoryObjectStore(), memoryBytes: Infinity },
        );
      for (let attempts = 1; !(await ignoringFailure(restore)); attempts++) {
        if (attempts === RESTORES_MAX) {
          await restore();
        }
      }
    }
    const lasting = (await this.#entriesAt(archive, { untilMs: lastMs })).filter(
      ({ expireAtMs }) => expireAtMs === 0 || expireAtMs > lastMs + 50_000,
    );
    const expected = lasting.map(({ key, value }) => `${COPY}${toText(key)}=${toText(value)}`);
    const copy: string[] = [];
    await this.sleep(400);
    for await (const { key, value } of braid.scan({ start: toBytes(COPY), end: toBytes('') })) {
      copy.push(`${toText(key)}=${toText(value)}`);
    }
    if (copy.join() !== expected.join()) {
      throw new WorldError('A5', `the restore has returned [${copy.join('; ')}] instead of [${expected.join('; ')}]`);
    }
  }
}

/** Returns whether the call has succeeded. */
export const ignoringFailure = (call: () => Promise<unknown>): Promise<boolean> =>
  call().then(
    () => true,
    (error: unknown) => (error instanceof AppError ? false : Promise.reject(error as Error)),
  );

/** The store as one archiver sees it: after its death, no call of it starts or returns. */
function storeOf(store: MemoryObjectStore, client: ClientProcess): ObjectStore {
  let isDead = false;
  client.died.catch(() => (isDead = true));
  const whileAlive = async (): Promise<void> => (isDead ? new Promise(() => {}) : undefined);
  async function* guarded<T>(items: AsyncIterable<T>): AsyncGenerator<T, void, undefined> {
    await whileAlive();
    yield* items;
  }
  return {
    objectBytesTarget: Infinity,
    describe: (name) => store.describe(name),
    read: (name) => guarded(store.read(name)),
    list: (prefix) => guarded(store.list(prefix)),
    create: (name, content) => whileAlive().then(() => store.create(name, content)),
    remove: (name) => whileAlive().then(() => store.remove(name)),
  };
}

export async function entriesAt(
  archive: ArchiveReader,
  { untilMs }: Pick<RestorePoint, 'untilMs'>,
  memoryBytes: number = Infinity,
): Promise<BackupEntry[]> {
  const found = await findPoint(archive, untilMs);
  if (found.point.untilMs !== untilMs) {
    throw new WorldError('A1', `the time ${untilMs} selects the point ${found.point.untilMs}`);
  }
  const workspace = { store: new MemoryObjectStore(), memoryBytes };
  const source = await assemble(archive, found, keyRangeOf(archive.manifest.range), workspace, {});
  const entries: BackupEntry[] = [];
  for (const file of source.manifest.files) {
    for await (const block of source.blocks(file)) {
      entries.push(...block);
    }
  }
  return entries;
}

export async function pointsAfter(archive: ArchiveReader, sinceMs: number): Promise<RestorePoint[]> {
  const points: RestorePoint[] = [];
  for await (const segment of archive.segments(({ lastPointMs }) => (lastPointMs ?? 0) > sinceMs)) {
    points.push(...(await archive.pointsIn(segment)));
  }
  const oldestMs = restorableSpans(archive.manifest)[0]?.fromMs ?? Infinity;
  return [...points, ...archive.manifest.points].filter(({ untilMs }) => untilMs > sinceMs && untilMs >= oldestMs);
}

export const runArchives = (simCase: SimCase, options: RunOptions = {}): Promise<RunResult> =>
  new ArchiveWorld(simCase, options).runToResult();
