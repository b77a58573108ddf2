/** Which engine keeps a database: what lies in its directory decides; the settings decide only for a new one. */
import { readdir } from 'node:fs/promises';
import { type Engine, type EngineFactory, EngineOpenError, type EngineOptions } from '../env/engine.ts';
import { createLevelEngineFactory, type LevelEngineConfig } from './level/level-engine.ts';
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
      // Few stores need it, and loading it takes time that every command would pay.
      const { createLmdbEngineFactory } = await import('./lmdb/lmdb-engine.ts');
      return createLmdbEngineFactory().open(options);
    },
  };
}
