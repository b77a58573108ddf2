/**
 * A store that finds its files damaged fences itself: it marks its directory, so that no restart serves from it again, and tells
 * the placement service, which replaces its replicas at once. All of them, because they share the files, and a damaged block
 * does not say whose keys, log entries or votes it held.
 */
import { readFile, rm, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { storeId } from '../../base/ids.ts';
import { isDamage } from '../../engine/index.ts';
import { isLengthFinding, SuspectDatabaseError } from '../../engine/level/suspect.ts';
import { sleep } from '../../env/clock.ts';
import {
  CorruptionError,
  type Engine,
  type EngineFactory,
  EngineOpenError,
  type EngineOptions,
} from '../../env/engine.ts';
import type { Env } from '../../env/env.ts';
import { syncDirectory } from '../../env/real/directories.ts';
import { StoreRolledBackError } from '../../store/bootstrap.ts';
import { DATABASE, readIdentFile } from '../data-dir.ts';
import type { StorePd } from '../pd-client.ts';
import type { StoreProcessConfig } from '../settings.ts';
import { NO_FIGURES } from '../store-heartbeats.ts';
import { scrub, verifyBeforeOpen, verifyBeforeServing } from './scrub.ts';
import type { Table } from '../../engine/level/tables/manifest.ts';

const MARK_FILE = 'DAMAGED';
/** Neither a disk that hangs nor a placement service that is away keeps the process from ending. */
const FENCE_MS_MAX = 5000;

export interface DamageGuardOptions {
  readonly env: Pick<Env, 'clock' | 'engines' | 'log'>;
  readonly config: StoreProcessConfig;
  readonly pd: Pick<StorePd, 'storeHeartbeat'>;
  readonly startSeconds: number;
}

/** Whether the directory must not serve again. An older copy counts each refused start, and would soon pass for the newest. */
export const isFencing = (error: unknown): boolean =>
  isDamage(error) || error instanceof SuspectDatabaseError || error instanceof StoreRolledBackError;

export class DamageGuard implements EngineFactory {
  readonly #options: DamageGuardOptions;
  readonly #mark: string;
  #unverified: readonly Table[] = [];

  constructor(options: DamageGuardOptions) {
    this.#options = options;
    this.#mark = join(options.config.server.dataDir, MARK_FILE);
  }

  /** @throws EngineOpenError, also for a directory that is marked or has a corrupt table or record */
  async open(options: EngineOptions): Promise<Engine> {
    const { env, config } = this.#options;
    const finding = (await readFile(this.#mark, 'utf8').catch(() => undefined))?.trim();
    if (finding !== undefined && !isLengthFinding(finding)) {
      throw new EngineOpenError(
        `this store has fenced itself: ${finding}`,
        `move its directory aside, remove the store with "braid ctl store drain ID --destroyed" and start an empty store; if its files were repaired or are the last copy, delete ${this.#mark}`,
        new CorruptionError(finding, {}),
      );
    }
    this.#unverified = await verifyBeforeOpen(options.path, config.storage.verifyAtStartBytes);
    const engine = await env.engines.open(options);
    try {
      if (config.storage.verifyAtStartBytes > 0) {
        await verifyBeforeServing(env.clock, options.path, engine);
      }
      if (finding !== undefined) {
        await rm(this.#mark, { force: true });
        env.log.info({ finding }, 'the store is no longer fenced: its database is complete');
      }
    } catch (error) {
      await engine.close();
      throw error;
    }
    return engine;
  }

  /** Of the database that was opened last, until the signal. */
  startScrub(engine: Engine, signal: AbortSignal, onDamage: (error: CorruptionError) => void): void {
    const { env, config } = this.#options;
    const intervalMs = config.storage.scrubIntervalMs;
    if (intervalMs === 0) {
      return;
    }
    const directory = join(config.server.dataDir, DATABASE);
    scrub({ clock: env.clock, directory, engine, first: this.#unverified, intervalMs, signal }).then(
      onDamage,
      (cause: unknown) => {
        if (!signal.aborted) {
          env.log.warn({ cause }, 'the files cannot be verified');
        }
      },
    );
  }

  /** For a store that serves no more; does nothing unless the error tells of damage. Never rejects. */
  async fence(error: unknown): Promise<void> {
    if (!isFencing(error)) {
      return;
    }
    const { clock, log } = this.#options.env;
    const reason = (error as Error).message;
    log.error({ reason }, 'the store is fenced: its files are corrupt');
    const done = new AbortController();
    await Promise.race([
      Promise.all([
        this.#leaveMark(reason).catch((cause: unknown) =>
          log.warn({ cause }, 'the fence marker could not be written to the directory'),
        ),
        this.#report(reason).catch((cause: unknown) => log.warn({ cause }, 'PD could not be notified')),
      ]),
      sleep(clock, FENCE_MS_MAX, 'fence', done.signal),
    ]);
    done.abort(new Error('fenced'));
  }

  async #markedWallMs(): Promise<number | undefined> {
    return (await stat(this.#mark).catch(() => undefined))?.mtimeMs;
  }

  async #leaveMark(reason: string): Promise<void> {
    if ((await this.#markedWallMs()) === undefined) {
      await writeFile(this.#mark, `${reason}\n`, { flush: true });
      await syncDirectory(this.#options.config.server.dataDir);
    }
  }

  async #report(reason: string): Promise<void> {
    const { env, config, pd, startSeconds } = this.#options;
    const ident = await readIdentFile(config.server.dataDir);
    // An older service goes by this time, which must grow although the store is started again and again.
    const nowMs = env.clock.wallMs();
    const forMs = nowMs - ((await this.#markedWallMs()) ?? nowMs);
    if (ident !== undefined) {
      await pd.storeHeartbeat({
        ...NO_FIGURES,
        storeId: storeId(ident.storeId),
        startTimeSeconds: startSeconds,
        isStopping: true,
        storageError: { reason, forMs, attempts: 0, isDamage: true },
      });
    }
  }
}
