/** An archiver under a service manager, with storage that a test can break, and a model of every state that the keys have had. */
import { expect } from 'vitest';
import type { ArchiveSettings } from '../../src/backup/archive/job.ts';
import { ARCHIVE_DEFAULTS } from '../../src/backup/archive/run.ts';
import {
  type ArchiveOptions,
  type ArchiveRestoreOptions,
  type ArchiveRestoreResult,
  archiveStatus,
  type ObjectStore,
  ObjectWriteError,
  restoreArchive,
  runArchive,
  WrongKeyError,
} from '../../src/backup/index.ts';
import { AppError } from '../../src/base/app-error.ts';
import { fromUtf8 } from '../../src/base/bytes.ts';
import { prefix } from '../../src/index.ts';
import { readWhole } from '../../src/objectstore/object-store.ts';
import { MemoryObjectStore, type StoreCall } from '../support/memory-object-store.ts';
import { CalmCluster } from './calm-cluster.ts';

export const AUDIT_MS = 1_500;
const SETTINGS = {
  ...ARCHIVE_DEFAULTS,
  keepMs: 1_000,
  intervalMs: 200,
  idleMs: 1_000,
  pollMs: 500,
  auditMs: AUDIT_MS,
  log: { fullBytes: 2_000, segmentsCombined: 3, segmentsPerIndex: 2 },
};
/** Outside a gap, a restore may lack the writes of this much time. */
const LACKING_MS_MAX = 3_300;
/** The clock of the test and the cluster time differ by less than this. */
const CLOCK_MS = 20;

export class ArchiveSite {
  readonly calm: CalmCluster;
  /** What is mounted at the location. */
  disk: MemoryObjectStore = new MemoryObjectStore();
  refused: StoreCall['type'] | undefined;
  /** The key file. Real encryption would leave virtual time, so the first byte of each object names its key instead. */
  keys: number[] = [1];
  readonly #states = [{ beganMs: 0, acknowledgedMs: 0, content: '' }];
  readonly #values = new Map<string, string>();
  #stop: () => Promise<void> = () => Promise.resolve();

  private constructor(calm: CalmCluster) {
    this.calm = calm;
  }

  static async run(script: (site: ArchiveSite) => Promise<void>): Promise<void> {
    // The client loads this on demand, and virtual time would not wait for that.
    await import('../../src/taskgroup/saved.ts');
    return CalmCluster.run(['k/3'], async (calm) => {
      const site = new ArchiveSite(calm);
      await script(site);
      await site.stop();
    });
  }

  get nowMs(): number {
    return Math.floor(this.calm.admin.clock.wallMs());
  }

  /** Opens the location, or a copy of it, as a new process would. */
  open(copy?: MemoryObjectStore): ObjectStore {
    let keys = [...this.keys];
    const disk = (type?: StoreCall['type']): MemoryObjectStore => {
      if (type !== undefined && type === this.refused) {
        throw new ObjectWriteError('memory:', 'an injected refusal');
      }
      return copy ?? this.disk;
    };
    return {
      objectBytesTarget: Infinity,
      describe: (name) => disk().describe(name),
      reloadKeys: async () => String((keys = [...this.keys]).at(-1)),
      remove: async (name) => disk('remove').remove(name),
      create: async (name, content) => {
        const sealed = Buffer.concat([Uint8Array.of(keys.at(-1)!), (await readWhole(content, Infinity))!]);
        await this.calm.sleep(10);
        return disk('create').create(name, sealed);
      },
      async *read(name) {
        const sealed = (await readWhole(disk().read(name), Infinity))!;
        if (!keys.includes(sealed[0]!)) {
          throw new WrongKeyError(`no key decrypts ${name}`, '');
        }
        yield sealed.subarray(1);
      },
      async *list(start) {
        for await (const { name } of disk().list(start)) {
          yield { name, sizeBytes: undefined };
        }
      },
    };
  }

  start(options: ArchiveOptions = {}, defaults: ArchiveSettings = SETTINGS): void {
    const stop = new AbortController();
    const serve = async (): Promise<void> => {
      while (!stop.signal.aborted) {
        await runArchive(this.calm.db, this.open(), { prefix: 'k/', signal: stop.signal, ...options }, defaults).catch(
          (error: unknown) => (error instanceof AppError ? this.calm.sleep(300) : Promise.reject(error as Error)),
        );
      }
    };
    const serving = serve();
    this.#stop = () => {
      stop.abort();
      return serving;
    };
  }

  stop(): Promise<void> {
    return this.#stop();
  }

  async write(): Promise<void> {
    const [beganMs, number] = [this.nowMs, this.#states.length];
    await this.calm.db.put(`k/${number % 7}`, String(number));
    this.#values.set(`k/${number % 7}`, String(number));
    const content = [...this.#values]
      .map((entry) => entry.join('='))
      .sort()
      .join();
    this.#states.push({ beganMs, acknowledgedMs: this.nowMs, content });
  }

  async writeFor(ms: number): Promise<void> {
    for (const endMs = this.nowMs + ms; this.nowMs < endMs; await this.calm.sleep(200)) {
      await this.write();
    }
  }

  async problems(): Promise<string[]> {
    return (await this.calm.admin.status()).problems.map(({ code }) => code);
  }

  /** Waits until the status lists the present, and checks that `latest` has every write. */
  async expectCaughtUp(): Promise<void> {
    const sinceMs = this.nowMs + 100;
    await this.calm.until(async () => (await archiveStatus(this.open())).restorable.at(-1)!.untilMs > sinceMs);
    await this.expectComplete();
  }

  async expectComplete(): Promise<void> {
    expect((await this.restore({ to: 'latest' })).content).toBe(this.#states.at(-1)!.content);
  }

  /** Restores into the cluster, and compares the result with the model. */
  async restore(
    options: ArchiveRestoreOptions,
    store: ObjectStore = this.open(),
  ): Promise<ArchiveRestoreResult & { readonly content: string }> {
    const { db } = this.calm;
    const workspace = { store: new MemoryObjectStore(), memoryBytes: Infinity };
    const result = await restoreArchive(db, store, { ...options, toPrefix: '~', exact: true }, workspace);
    const entries = await db.scan(prefix('~')).toArray();
    const content = entries.map(({ key, value }) => `${fromUtf8(key).slice(1)}=${fromUtf8(value)}`).join();
    const toMs = typeof options.to === 'number' && options.allowOlder !== true ? options.to : result.point.untilMs;
    const completeMs = Math.max(result.point.fromMs, toMs - LACKING_MS_MAX) - CLOCK_MS;
    const first = this.#states.findLastIndex(({ acknowledgedMs }) => acknowledgedMs < completeMs);
    const allowed = this.#states.slice(first).filter(({ beganMs }) => beganMs <= toMs + CLOCK_MS);
    expect(allowed.map((state) => state.content)).toContain(content);
    return { ...result, content };
  }
}
