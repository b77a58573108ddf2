/** What the parts of the archive benchmark share: the flags, the storage and the archiver's process. */
import { extname } from 'node:path';
import { ArchiveReader } from '../../src/backup/archive/reader.ts';
import { DirectoryStore, type ObjectStore } from '../../src/backup/index.ts';
import { PROGRAM } from '../braid-cluster.ts';
import { BenchChild, waitFor } from '../child-process.ts';

const POINT_LIMIT_MS = 600_000;

export interface Location {
  /** The location and its flags, as arguments of a command. */
  readonly args: readonly string[];
  readonly store: ObjectStore;
}

export interface Context {
  /** It is removed after the part. */
  readonly directory: string;
  readonly newLocation: () => Promise<Location>;
  readonly disasters: number;
  readonly rounds: number;
  readonly entries: number;
  readonly idle: number;
  readonly data?: string;
}

export const directoryAt = (path: string): Location => ({ args: [path], store: new DirectoryStore(path) });

export const newestPointMs = async ({ store }: Location): Promise<number> =>
  (await ArchiveReader.open(store)).manifest.newest?.fromMs ?? 0;

/** Waits for a restore point that has all writes which were acknowledged before a time. */
export const pointAfter = (location: Location, timeMs: number): Promise<true> =>
  waitFor('a restore point', POINT_LIMIT_MS, async () => (await newestPointMs(location)) > timeMs || undefined);

/** Starts `braid archive run` with its defaults, and resolves when it has stored a restore point. */
export async function startArchiver(
  pd: string,
  location: Location,
  program: string = PROGRAM,
  nodeFlags: readonly string[] = [],
): Promise<BenchChild & AsyncDisposable> {
  const args = [...nodeFlags, program, 'archive', 'run', ...location.args, '--pd', pd, '--timeout', '1m'];
  const child = new BenchChild('archiver', process.execPath, args, { ipc: false });
  await waitFor('the first restore point', POINT_LIMIT_MS, () =>
    Promise.resolve(child.isOver || child.output.includes('restore point') || undefined),
  );
  if (child.isOver) {
    throw new Error(`the archiver has exited: ${child.output}`);
  }
  return Object.assign(child, { [Symbol.asyncDispose]: () => child.stop() });
}

export interface Traffic {
  created: number;
  /** The bytes that were read, by the extension of the objects' names. */
  readonly readBytes: Map<string, number>;
}

/** Returns a store that counts what passes through it. */
export function counting(store: ObjectStore): ObjectStore & { readonly traffic: Traffic } {
  const traffic: Traffic = { created: 0, readBytes: new Map() };
  return {
    traffic,
    objectBytesTarget: store.objectBytesTarget,
    describe: (name) => store.describe(name),
    list: (prefix) => store.list(prefix),
    remove: (name) => store.remove(name),
    create: (name, content) => {
      traffic.created++;
      return store.create(name, content);
    },
    async *read(name) {
      for await (const part of store.read(name)) {
        traffic.readBytes.set(extname(name), (traffic.readBytes.get(extname(name)) ?? 0) + part.length);
        yield part;
      }
    },
  };
}
