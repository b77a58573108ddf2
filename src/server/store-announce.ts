/**
 * A store tells the placement service where it is and what it is called. A store that has joined before does not wait for
 * a service that is down; it serves, and announces itself when the service is back. Stores that were started again with each
 * other's names are in each other's way only until the last of them has announced itself.
 */
import { type Clock, sleep } from '../env/clock.ts';
import type { Engine } from '../env/engine.ts';
import type { Logger } from '../env/log.ts';
import { ErrorType } from '../gen/pdpb.ts';
import type { Store } from '../meta/region.ts';
import { countStart, readStarts, StoreRolledBackError } from '../store/bootstrap.ts';
import { isUnreachable, PlacementRefusedError, type StorePd, StoreRemovedError } from './pd-client.ts';
import type { Introduction } from './transport/identity.ts';
import { storeTwinError, TwinError } from './twins.ts';

const LIMIT_MS = 30_000;
const PAUSE_MS = 500;

/**
 * @param starts how often the store has started, this time included
 * @throws StoreRemovedError, StoreRolledBackError, PlacementRefusedError
 */
export async function announceStore(
  env: { readonly clock: Clock; readonly log: Logger },
  pd: Pick<StorePd, 'putStore'>,
  store: Store,
  starts: number,
): Promise<void> {
  const deadlineMs = env.clock.monoMs() + LIMIT_MS;
  for (let attempt = 1; ; attempt++) {
    try {
      await pd.putStore(store, starts);
      return;
    } catch (cause) {
      const isTaken = cause instanceof PlacementRefusedError && cause.type === ErrorType.DUPLICATED_ENTRY;
      if (!isTaken || starts === 1 || env.clock.monoMs() + PAUSE_MS > deadlineMs) {
        throw cause;
      }
      if (attempt === 1) {
        env.log.warn({ reason: cause.message }, 'waiting until the other store has announced itself');
      }
      await sleep(env.clock, PAUSE_MS, 'store-announce');
    }
  }
}

export interface AnnouncerOptions {
  readonly env: { readonly clock: Clock; readonly log: Logger };
  readonly pd: Pick<StorePd, 'putStore' | 'isBootstrapped' | 'listStores'>;
  /** The stores that the data directory lists. */
  readonly savedStores: readonly Store[];
  readonly hasTwinAt: (address: string) => Promise<boolean>;
  readonly store: Store;
  /** Whether the placement service accepted this store at an earlier start. */
  readonly hasJoined: boolean;
  readonly onAnnounced: () => Promise<void>;
  /** The service is back and refuses the store, which must stop. */
  readonly onRefused: (error: unknown) => void;
}

export class Announcer {
  readonly #options: AnnouncerOptions;
  #retrying = new AbortController();
  /** Whether PD has listed this process as the store. */
  #wasListed = false;
  introduction: Introduction;
  hasJoined: boolean;

  constructor(options: AnnouncerOptions) {
    this.#options = options;
    this.hasJoined = options.hasJoined;
    this.introduction = { address: options.store.address, starts: 0, isAnnounced: false };
  }

  /**
   * Announces the store on a database that was just opened.
   * @param isServiceDown skips the first attempt, which would only delay the start
   * @returns false if the announcement continues in the background
   * @throws StoreRemovedError, StoreRolledBackError, PlacementRefusedError; UnavailableError at the first start
   */
  async announce(engine: Engine, isServiceDown = false): Promise<boolean> {
    const { env, pd, store, onAnnounced } = this.#options;
    this.stop();
    this.introduction = { address: store.address, starts: await readStarts(engine), isAnnounced: false };
    let starts: number | undefined;
    const attempt = async (): Promise<void> => {
      // A start is counted only if the service can check it. Otherwise an older copy of the disk would catch up by restarts.
      const listed = (await pd.isBootstrapped()) ? await pd.listStores() : [];
      await this.#refuseTwin(listed);
      starts ??= await countStart(engine);
      await announceStore(env, pd, store, starts);
      this.#reportKeptLabels(listed);
      this.introduction = { address: store.address, starts, isAnnounced: true };
      this.hasJoined = true;
      await onAnnounced();
    };
    try {
      if (!isServiceDown) {
        await attempt();
        return true;
      }
    } catch (cause) {
      if (!(this.hasJoined && isUnreachable(cause))) {
        throw cause;
      }
    }
    await this.#refuseTwin(this.#options.savedStores);
    env.log.warn({}, 'PD is unreachable; the store serves with the addresses it has saved');
    this.#retrying = new AbortController();
    void this.#retry(attempt, this.#retrying.signal);
    return false;
  }

  stop(): void {
    this.#retrying.abort();
  }

  /** Stops a store that a copy has replaced while it was frozen or unreachable, so that the two do not both serve. */
  checkRecord({ address, startTimestamp }: Store): void {
    const { store, onRefused } = this.#options;
    if (address === store.address) {
      this.#wasListed = true;
    } else if (this.#wasListed && startTimestamp >= store.startTimestamp) {
      onRefused(storeTwinError(store.id, address));
    }
  }

  /** PD adds the labels of a start to those that it has, and removes none. */
  #reportKeptLabels(stores: readonly Store[]): void {
    const { env, store } = this.#options;
    for (const { key, value } of stores.find(({ id }) => id === store.id)?.labels ?? []) {
      if (!store.labels.some((own) => own.key.toLowerCase() === key.toLowerCase())) {
        env.log.warn(
          { label: `${key}=${value}`, hint: `to remove it, run: braid ctl store label ${store.id} ${key}=` },
          'the store keeps a label that is not in its --labels',
        );
      }
    }
  }

  async #refuseTwin(stores: readonly Store[]): Promise<void> {
    const { store, hasTwinAt } = this.#options;
    const previous = stores.find(({ id }) => id === store.id);
    if (previous !== undefined && (await hasTwinAt(previous.address))) {
      throw storeTwinError(store.id, previous.address);
    }
  }

  async #retry(attempt: () => Promise<void>, signal: AbortSignal): Promise<void> {
    const { env, onRefused } = this.#options;
    while (!signal.aborted) {
      try {
        await sleep(env.clock, PAUSE_MS, 'store-announce', signal);
        await attempt();
        env.log.info({}, 'PD is back and has accepted the store');
        return;
      } catch (cause) {
        if (isRefusal(cause) && !signal.aborted) {
          onRefused(cause);
          return;
        }
      }
    }
  }
}

const isRefusal = (cause: unknown): boolean =>
  cause instanceof TwinError ||
  cause instanceof StoreRemovedError ||
  cause instanceof StoreRolledBackError ||
  cause instanceof PlacementRefusedError;
