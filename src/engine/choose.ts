/** Which engine keeps a database: what lies in its directory decides; the settings decide only for a new one. */
import { readdir } from 'node:fs/promises';
import { type Engine, type EngineFactory, EngineOpenError, type EngineOptions } from '../env/engine.ts';
import { createLevelEngineFactory, type LevelEngineConfig } from './level/level-engine.ts';
import type * as Lmdb from './lmdb/lmdb-engine.ts';
import type { EngineName } from './settings.ts';

/** The database file of LMDB. */
const LMDB_FILE = 'data.mdb';

export interface EngineChoice extends LevelEngineConfig {
  /** For new databases, and what an existing one has to be; left out, any is opened and new ones are of LevelDB. */
  readonly engine?: EngineName;
}

/** The engine whose files lie in the directory; undefined if there are none, or no directory. */
export async function engineOf(path: string): Promise<EngineName | undefined> {
  const names = await readdir(path).catch((): string[] => []);
  if (names.includes(LMDB_FILE)) {
    return 'lmdb';
  }
  return names.some((name) => name === 'CURRENT' || name === 'LOCK' || /\.(ldb|sst|log)$/.test(name))
    ? 'level'
    : undefined;
}

/** The package is optional, because npm must compile it where its binary does not run. @throws EngineOpenError */
export async function loadLmdb(): Promise<typeof Lmdb> {
  try {
    return await import('./lmdb/lmdb-engine.ts');
  } catch (cause) {
    const { code, message } = cause as NodeJS.ErrnoException;
    const why = String(code).endsWith('MODULE_NOT_FOUND') ? 'is not installed' : `cannot be loaded: ${message}`;
    throw new EngineOpenError(
      `the engine "lmdb" needs the optional package lmdb, which ${why}`,
      'install braid again with --include=optional, which below glibc 2.34 needs Python, make and a C++ compiler; a new store can use storage.engine = "level" instead',
      cause,
    );
  }
}

export function createEngineFactory({ engine, ...config }: EngineChoice = {}): EngineFactory {
  return {
    async open(options: EngineOptions): Promise<Engine> {
      const found = await engineOf(options.path);
      if (found !== undefined && engine !== undefined && found !== engine) {
        throw new EngineOpenError(
          `the database at ${options.path} uses the engine "${found}", but the settings specify "${engine}"`,
          `set storage.engine = "${found}"; to change the engine of a store, start a new store with the other one and drain this one`,
        );
      }
      if ((found ?? engine) !== 'lmdb') {
        return createLevelEngineFactory(config).open(options);
      }
      const { createLmdbEngineFactory } = await loadLmdb();
      return createLmdbEngineFactory().open(options);
    },
  };
}
