/** Data sets that are loaded once and kept under `--dir`. An interrupted load resumes where it stopped. */
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { DataSet } from '../../src/cli/bench/workload.ts';
import type { Contender } from '../contenders.ts';
import { note } from '../report.ts';
import type { Target } from '../target.ts';
import { type Context, secondsOf } from './context.ts';
import { type FillOptions, fill } from './fill.ts';
import { readIntoPageCache } from './page-cache.ts';

const PROGRESS_FILE = 'loaded.json';

type Place = Pick<Context, 'dir' | 'signal'>;

export interface StoredSet<T extends Target> extends FillOptions {
  readonly name: string;
  readonly data: DataSet;
  readonly open: (directory: string) => Promise<T>;
}

export interface Opened<T extends Target> extends AsyncDisposable {
  readonly label: string;
  readonly target: T;
  readonly data: DataSet;
  /** The rate at which the data was loaded, possibly by an earlier invocation. */
  readonly loadPerSecond: number;
  /** Reads the data into the page cache again. Some machines drop pages that were unused for a minute. */
  readonly recache: () => Promise<void>;
}

export const directoryOf = ({ dir }: Place, { name, data }: Pick<StoredSet<Target>, 'name' | 'data'>): string =>
  join(dir, `${name}-${data.settings.keys}x${data.settings.valueBytes}`);

interface Progress {
  readonly keys: number;
  readonly seconds: number;
}

function progressIn(directory: string): Progress {
  const file = join(directory, PROGRESS_FILE);
  return existsSync(file) ? (JSON.parse(readFileSync(file, 'utf8')) as Progress) : { keys: 0, seconds: 0 };
}

/** Starts the system on its directory, and loads whatever data is missing. */
export async function openStored<T extends Target>(context: Place, set: StoredSet<T>): Promise<Opened<T>> {
  const { name, data } = set;
  const directory = directoryOf(context, set);
  let { keys, seconds } = progressIn(directory);
  if (keys === 0) {
    rmSync(directory, { recursive: true, force: true });
    mkdirSync(directory, { recursive: true });
  }
  const recache = (): Promise<void> => readIntoPageCache(directory);
  await recache();
  const target = await set.open(directory);
  try {
    if (keys < data.settings.keys) {
      note(`loading ${directory}`);
      const load = (upTo: number): Promise<number> =>
        secondsOf(async () => {
          keys = await fill(target, data, context.signal, { ...set, from: keys, upTo });
        });
      // Reading the files in at the very end would give the system a rest.
      seconds += await load(0.9 * data.settings.keys);
      await recache();
      seconds += await load(Infinity);
      writeFileSync(join(directory, PROGRESS_FILE), JSON.stringify({ keys, seconds }));
      note(`${name}: ${keys} keys loaded in ${seconds.toFixed(0)} s`);
      context.signal.throwIfAborted();
    }
    return {
      label: name,
      target,
      data,
      loadPerSecond: keys / seconds,
      recache,
      [Symbol.asyncDispose]: () => target.close(),
    };
  } catch (error) {
    await target.close();
    throw error;
  }
}

/** Loads the data unless it is there, and leaves the system stopped. */
export async function prepare(context: Place, set: StoredSet<Target>): Promise<void> {
  if (progressIn(directoryOf(context, set)).keys < set.data.settings.keys) {
    await (await openStored(context, set)).target.close();
  }
}

export const peerSet = (peer: Contender, data: DataSet): StoredSet<Target> => ({
  name: peer.info.name,
  data,
  open: (directory) => peer.open(directory, { data, replicas: 3, regions: 1 }),
});
