/**
 * What a store remembers about the other stores of its cluster, so that it can reach them and restart while PD is down. It also
 * remembers the PD members, which may all have been replaced since `--pd` was written.
 *
 * `<data-dir>/STORES` holds it as JSON. The file is first written after PD has accepted the store, so its presence also
 * proves that the store has joined its cluster. It is only a cache: without it, the store needs PD to start.
 */
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { Mutex } from 'async-mutex';
import { isSafeId, storeId } from '../base/ids.ts';
import type { StoreIdent } from '../codec/store-record.ts';
import { type Clock, sleep } from '../env/clock.ts';
import type { Logger } from '../env/log.ts';
import { RpcError, RpcStatus } from '../env/net.ts';
import { replaceFile } from '../env/real/directories.ts';
import { FEATURE_LEVEL, FIRST_FEATURE_LEVEL } from '../meta/feature-level.ts';
import { type Store, unlistedStore } from '../meta/region.ts';
import type { StorePd } from './pd-client.ts';
import type { Introduction } from './transport/identity.ts';
import { type StoreClaim, storeTwinError } from './twins.ts';

export const STORES_FILE = 'STORES';
const FORMAT = 1;

export interface SavedStores {
  readonly featureLevel: number;
  readonly stores: readonly Store[];
  /** By store id: how often each store had started when it last connected. */
  readonly starts: Readonly<Record<string, number>>;
  /** Absent in the files of versions before 0.11.0. */
  readonly pdMembers?: readonly string[];
  /** The value of `--pd` through which those members were found. Absent up to version 0.11.0. */
  readonly pdEndpoints?: readonly string[];
}

/** Returns the saved PD members, or none if `--pd` has changed: a copy of a cluster has the same id as the original. */
export function rememberedMembers(
  { pdMembers = [], pdEndpoints, stores }: SavedStores,
  endpoints: readonly string[],
  self: StoreClaim,
): readonly string[] {
  // An older file does not record `--pd`. A store that has kept its address or names a known member is in its own cluster.
  const isUnchanged =
    pdEndpoints === undefined
      ? stores.some(({ id, address }) => id === self.id && address === self.address) ||
        endpoints.some((endpoint) => pdMembers.includes(endpoint))
      : pdEndpoints.toSorted().join() === endpoints.toSorted().join();
  return isUnchanged ? pdMembers : [];
}

/** Returns undefined if the file is missing, corrupt, of another store, or written for a newer version. */
export async function readSavedStores(dataDir: string, ident: StoreIdent): Promise<SavedStores | undefined> {
  try {
    const saved = JSON.parse(await readFile(join(dataDir, STORES_FILE), 'utf8')) as SavedStores &
      Record<string, unknown>;
    const isValid =
      saved['format'] === FORMAT &&
      saved['clusterId'] === String(ident.clusterId) &&
      saved['storeId'] === ident.storeId &&
      saved.featureLevel >= FIRST_FEATURE_LEVEL &&
      saved.featureLevel <= FEATURE_LEVEL &&
      Object.values(saved.starts).every((starts) => Number.isSafeInteger(starts)) &&
      (saved.pdMembers ?? []).every((address) => typeof address === 'string') &&
      (saved.pdEndpoints ?? []).every((address) => typeof address === 'string') &&
      saved.stores.every(
        ({ id, address, labels }) => isSafeId(id) && typeof address === 'string' && Array.isArray(labels),
      );
    return isValid ? saved : undefined;
  } catch {
    return undefined;
  }
}

export interface KnownStoresOptions {
  readonly dataDir: string;
  readonly ident: StoreIdent;
  readonly saved: SavedStores | undefined;
  readonly pd: Pick<StorePd, 'getStore' | 'getAllStores' | 'members' | 'watchMembers'>;
  readonly pdEndpoints: readonly string[];
  readonly hasTwin: (claim: StoreClaim, previousAddress: string) => Promise<boolean>;
  /** Called with PD's record of this store after each refresh. */
  readonly onOwnRecord: (record: Store) => void;
  readonly featureLevel: () => number;
  /** False while the store has not joined its cluster, or cannot use its disk. */
  readonly maySave: () => boolean;
  readonly log: Logger;
}

export class KnownStores {
  readonly #options: KnownStoresOptions;
  readonly #stores: Map<number, Store>;
  readonly #starts: Record<string, number>;
  #refreshing: Promise<void> | undefined;
  readonly #saving = new Mutex();
  #savedText = '';
  readonly #closed = new AbortController();

  constructor(options: KnownStoresOptions) {
    this.#options = options;
    this.#stores = new Map(options.saved?.stores.map((store) => [store.id, store]));
    this.#starts = { ...options.saved?.starts };
  }

  get all(): readonly Store[] {
    return [...this.#stores.values()];
  }

  /** Waits for PD only if the store is unknown. A known address may be outdated, so PD is asked for the next attempt. */
  async addressOf(id: number): Promise<string> {
    const known = this.#stores.get(id);
    void this.refresh();
    return (known ?? (await this.#options.pd.getStore(storeId(id)))).address;
  }

  /** Takes over PD's list of stores. It never rejects: the last list stays in use while PD is down. */
  refresh(): Promise<void> {
    this.#refreshing ??= this.#options.pd.getAllStores().then(
      (stores) => {
        this.#refreshing = undefined;
        stores.forEach((store) => this.#stores.set(store.id, store));
        stores.filter(({ id }) => id === this.#options.ident.storeId).forEach(this.#options.onOwnRecord);
        return this.#save();
      },
      () => {
        this.#refreshing = undefined;
      },
    );
    return this.#refreshing;
  }

  /**
   * Records where a store that connects can be reached. PD refuses a store whose disk is an older copy, because that store
   * has forgotten votes and writes. For a store that started without PD, the other stores make this check.
   * @throws RpcError FAILED_PRECONDITION
   */
  async admit(id: number, { address, starts, isAnnounced }: Introduction): Promise<void> {
    const previous = this.#stores.get(id)?.address ?? address;
    if (previous !== address && (await this.#options.hasTwin({ id, address }, previous))) {
      throw new RpcError(RpcStatus.FAILED_PRECONDITION, storeTwinError(id, previous).message);
    }
    const knownStarts = this.#starts[id] ?? 0;
    if (!isAnnounced && starts < knownStarts) {
      throw new RpcError(
        RpcStatus.FAILED_PRECONDITION,
        `store ${id} has started ${knownStarts} times, but its disk records ${starts} starts, so the disk is an older copy`,
      );
    }
    this.#starts[id] = starts;
    this.#stores.set(id, { ...(this.#stores.get(id) ?? unlistedStore(storeId(id), address)), address });
    void this.#save();
  }

  /** Refreshes the list now and then at an interval. */
  start(clock: Clock, intervalMs: number): void {
    const repeat = async (): Promise<void> => {
      while (!this.#closed.signal.aborted) {
        await this.refresh();
        await sleep(clock, intervalMs, 'known-stores', this.#closed.signal).catch(() => undefined);
      }
    };
    this.#options.pd.watchMembers(() => void this.#save());
    void repeat();
  }

  /** Resolves when the file is no longer being written. */
  close(): Promise<void> {
    this.#closed.abort();
    return this.#saving.waitForUnlock();
  }

  #save(): Promise<void> {
    const { dataDir, ident, featureLevel, maySave, log, pd } = this.#options;
    return this.#saving.runExclusive(async () => {
      const saved: SavedStores = {
        featureLevel: featureLevel(),
        stores: this.all,
        starts: this.#starts,
        pdMembers: pd.members,
        pdEndpoints: this.#options.pdEndpoints,
      };
      const text = JSON.stringify({
        format: FORMAT,
        clusterId: String(ident.clusterId),
        storeId: ident.storeId,
        ...saved,
      });
      if (text !== this.#savedText && maySave() && !this.#closed.signal.aborted) {
        try {
          await replaceFile(dataDir, STORES_FILE, `${text}\n`);
          this.#savedText = text;
        } catch (cause) {
          log.warn({ cause }, 'the addresses of the other stores could not be saved');
        }
      }
    });
  }
}
