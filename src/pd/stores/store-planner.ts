/**
 * Plans a store's next record when the store announces itself, when an administrator drains, removes or restores it, and when its
 * settings change. Also reports what blocks its removal. Nothing takes effect here.
 */
import type { StoreId } from '../../base/ids.ts';
import type { Clock } from '../../env/clock.ts';
import type { Store } from '../../meta/region.ts';
import type { Cluster } from '../cluster/cluster.ts';
import {
  DEFAULT_STORE_SETTINGS,
  type StoreInfo,
  type StoreRecord,
  changedSettings,
  isUp,
  labelOf,
  labelsEqual,
  livenessOf,
  mergeLabels,
  settingsOf,
} from '../cluster/store-info.ts';
import { type StoreSettingsChange, changedRecord, problemOfSettings, sameRecord } from '../cluster/store-settings.ts';
import { POD_LABEL, podNameOf } from '../documents/facts.ts';
import type { Coordinator } from '../schedule/coordinator.ts';
import { checkLeaderTarget } from '../schedule/filter/store-filter.ts';
import type { OperatorController } from '../schedule/operator/controller.ts';
import { type Refusal, type Result, ok, refuse, refused, storeNotFound, versionConflict } from '../schedule/verdict.ts';
import { describeProgress } from '../schedule/operator/progress.ts';

/** The state that an administrator requests for a store. */
export type StoreTarget = 'up' | 'removing' | 'removed';

/** The maximum number of blockers listed per store. */
const BLOCKERS_MAX = 16;
/** How long a refused store's claim to a pod name stays valid. The store announces itself again within this time. */
const CLAIM_MS = 60_000;

export interface StorePlannerView {
  readonly cluster: Cluster;
  readonly clock: Pick<Clock, 'monoMs' | 'wallMs'>;
  readonly coordinator: Coordinator;
  readonly controller: OperatorController;
}

export class StorePlanner {
  readonly #view: StorePlannerView;
  /** The pod names that restarted stores have claimed while another store still has the name. */
  readonly #claims = new Map<StoreId, { readonly pod: string; readonly atMs: number }>();

  constructor(view: StorePlannerView) {
    this.#view = view;
  }

  /**
   * Returns the record to write for a store that announces itself, or the reason why it may not join. A known store proves its
   * identity with its start count, which only its directory holds. It then gets its current address, even if another store had that
   * address before. That other store is no longer there, and announces its own new address.
   * @param starts the number of times the store has started, including this one; undefined if it does not report it
   */
  planPutStore(store: Store, starts: number | undefined): Result<StoreRecord> {
    if (store.id === 0) {
      return refused(refuse('InvalidArgument', 'a store id must not be 0', 'allocate an id first'));
    }
    const known = this.#view.cluster.store(store.id)?.record;
    if (known?.store.state === 'tombstone') {
      return refused(storeRemoved(store.id));
    }
    if (known !== undefined && starts !== undefined && isRolledBack(known, store, starts)) {
      return refused(storeRolledBack(store.id, starts, known.starts ?? 0));
    }
    const nowMs = this.#view.clock.monoMs();
    // A label that the store merely repeats must not undo an administrator's correction.
    const newLabels = store.labels.filter(({ key, value }) => labelOf(known?.ownLabels ?? [], key) !== value);
    const isProven = known?.starts !== undefined && starts !== undefined;
    for (const other of this.#view.cluster.stores()) {
      const { record } = other;
      const { id } = record.store;
      if (record.store.state === 'tombstone' || record.physicallyDestroyed || id === store.id) {
        continue;
      }
      const isAnswering = livenessOf(other, this.#view.cluster.config, nowMs) === 'up';
      if (!isProven && isAnswering && record.store.address === store.address) {
        return refused(
          refuse(
            'DuplicateAddress',
            `store ${id} already has the address ${store.address}`,
            `use another address; if store ${id} has moved, start it at its new address first or wait until it is disconnected`,
            { store_id: id },
          ),
        );
      }
      const pod = podNameOf(newLabels);
      if (pod !== undefined && this.#podOf(record.store, nowMs) === pod) {
        if (isProven) {
          this.#claims.set(store.id, { pod, atMs: nowMs });
        }
        return refused(
          refuse(
            'DuplicatePod',
            `store ${id} already has the label ${POD_LABEL}=${pod}`,
            'documents identify stores by this label: give every store a unique name',
            { store_id: id },
          ),
        );
      }
    }
    this.#claims.delete(store.id);
    const latestStarts = starts ?? known?.starts;
    const labels = known === undefined ? store.labels : mergeLabels(known.store.labels, newLabels);
    // A label that the store has dropped counts as new when it returns, unless an administrator has given it another value.
    const announced = known?.ownLabels ?? known?.store.labels ?? [];
    const own = announced.filter(
      ({ key, value }) => labelOf(store.labels, key) !== undefined || (labelOf(labels, key) ?? value) !== value,
    );
    const hasOwn = known?.ownLabels !== undefined || own.length < announced.length;
    const settings =
      known === undefined || labelsEqual(known.store.labels, labels) ? known?.settings : changedSettings(known, {});
    return ok({
      store: { ...store, state: known?.store.state ?? 'up', labels },
      physicallyDestroyed: known?.physicallyDestroyed ?? false,
      lastHeartbeatWallMs: known?.lastHeartbeatWallMs ?? 0,
      ...(latestStarts === undefined ? {} : { starts: latestStarts }),
      ...(settings === undefined ? {} : { settings }),
      ...(hasOwn && { settings: settings ?? DEFAULT_STORE_SETTINGS, ownLabels: mergeLabels(own, newLabels) }),
    });
  }

  /** Returns a store's pod name, or the name that it has claimed since its restart, because stores may have swapped names. */
  #podOf({ id, labels }: Store, nowMs: number): string | undefined {
    const claim = this.#claims.get(id);
    return claim !== undefined && nowMs - claim.atMs < CLAIM_MS ? claim.pod : podNameOf(labels);
  }

  /** Returns the record that puts a store into the requested state; undefined if it is already in that state. */
  planStoreState(
    id: StoreId,
    target: StoreTarget,
    physicallyDestroyed: boolean,
    expectVersion?: number,
  ): Result<StoreRecord | undefined> {
    const found = findStore(this.#view.cluster, id, expectVersion);
    if (found.type === 'refused') {
      return found;
    }
    const info = found.value;
    switch (target) {
      case 'up':
        return this.#planUp(info);
      case 'removing':
        return this.#planRemoving(info, physicallyDestroyed);
      case 'removed':
        return this.#planRemoved(info, physicallyDestroyed);
    }
  }

  #planUp({ record }: StoreInfo): Result<StoreRecord | undefined> {
    const { id, state } = record.store;
    if (state === 'up') {
      return ok(undefined);
    }
    if (state === 'tombstone') {
      return refused(storeRemoved(id));
    }
    if (record.physicallyDestroyed) {
      return refused(
        refuse(
          'PhysicallyDestroyed',
          `store ${id} is marked as destroyed`,
          'start a new store with an empty directory',
          {
            store_id: id,
          },
        ),
      );
    }
    return ok({
      ...record,
      store: { ...record.store, state: 'up' },
      settings: changedSettings(record, { removal: undefined }),
    });
  }

  #planRemoving({ record }: StoreInfo, physicallyDestroyed: boolean): Result<StoreRecord | undefined> {
    const { id, state } = record.store;
    if (state === 'tombstone') {
      return refused(storeRemoved(id));
    }
    if (state === 'offline' && (record.physicallyDestroyed || !physicallyDestroyed)) {
      return ok(undefined);
    }
    const staying = this.#view.cluster.stores().filter((other) => isUp(other) && other.record.store.id !== id).length;
    const { maxReplicas } = this.#view.cluster.config;
    if (!physicallyDestroyed && staying < maxReplicas) {
      return refused(
        refuse(
          'TooFewStores',
          `without store ${id} only ${staying} stores are left for ${maxReplicas} replicas`,
          'add a store first',
          { store_id: id, stores_left: staying, max_replicas: maxReplicas },
        ),
      );
    }
    const settings = record.settings ?? DEFAULT_STORE_SETTINGS;
    const removal = settings.removal ?? {
      sinceWallMs: Math.floor(this.#view.clock.wallMs()),
      peers: this.#view.cluster.tree.ofStore(id).peers.size,
      sizeBytes: this.#view.cluster.tree.sizeOfStoreBytes(id),
    };
    return ok({
      ...record,
      store: { ...record.store, state: 'offline' },
      physicallyDestroyed,
      settings: changedSettings(record, { removal }),
    });
  }

  /** The record to write for changed settings or labels of a store; undefined if nothing changes. */
  planStoreSettings(id: StoreId, change: StoreSettingsChange, expectVersion?: number): Result<StoreRecord | undefined> {
    const current = changeable(this.#view.cluster, id, expectVersion);
    if (current.type === 'refused') {
      return current;
    }
    const problem = problemOfSettings(change);
    if (problem !== undefined) {
      return refused(problem);
    }
    const record = changedRecord(current.value, change);
    if (
      record.settings?.leadersEvicted === true &&
      this.#view.cluster.schedulers.record('grant-leader').stores.includes(id)
    ) {
      return refused(
        refuse(
          'LeadersGranted',
          `grant-leader moves leaders to store ${id}`,
          `remove that first: braid ctl scheduler remove grant-leader --store ${id}`,
          { store_id: id },
        ),
      );
    }
    if (record.settings?.leadersEvicted === true && current.value.settings?.leadersEvicted !== true) {
      const nowMs = this.#view.clock.monoMs();
      const others = this.#view.cluster
        .stores()
        .filter(
          (other) =>
            other.record.store.id !== id &&
            checkLeaderTarget(this.#view.cluster, other.record.store.id, nowMs) === undefined,
        );
      if (others.length === 0) {
        return refused(
          refuse(
            'TooFewStores',
            `no other store could hold the leaders of store ${id}`,
            'allow leaders on another store first',
            {
              store_id: id,
            },
          ),
        );
      }
    }
    return ok(sameRecord(record, current.value) ? undefined : record);
  }

  #planRemoved(info: StoreInfo, physicallyDestroyed: boolean): Result<StoreRecord | undefined> {
    const { id, state } = info.record.store;
    if (state === 'tombstone') {
      return ok(undefined);
    }
    if (livenessOf(info, this.#view.cluster.config, this.#view.clock.monoMs()) !== 'down') {
      return refused(
        refuse('StoreNotDown', `store ${id} is still sending heartbeats`, 'drain it instead: set it to removing', {
          store_id: id,
        }),
      );
    }
    const peers = this.#view.cluster.tree.ofStore(id).peers.size;
    if (peers > 0) {
      return refused(
        refuse('PeersLeft', `${peers} regions still have a peer on store ${id}`, 'set it to removing and wait', {
          store_id: id,
          peers,
        }),
      );
    }
    return ok({ ...removedRecord(info.record), physicallyDestroyed });
  }

  /** Records of removing stores that are empty and may be marked as removed. */
  planRemovals(): StoreRecord[] {
    if (!this.#view.coordinator.warmup().done) {
      return [];
    }
    return this.#view.cluster
      .stores()
      .filter(
        ({ record }) =>
          record.store.state === 'offline' && this.#view.cluster.tree.ofStore(record.store.id).peers.size === 0,
      )
      .map(({ record }) => removedRecord(record));
  }

  /** Returns the reasons why a removing store cannot be removed yet, most common causes first. */
  removalBlockers(id: StoreId): Refusal[] {
    const info = this.#view.cluster.store(id);
    if (info === undefined || info.record.store.state !== 'offline') {
      return [];
    }
    const { cluster, controller, coordinator } = this.#view;
    const regions = [...cluster.tree.ofStore(id).peers].slice(0, BLOCKERS_MAX);
    const stopped = coordinator.stoppedReason('replica-checker');
    const blockers = regions.map((region) => {
      const running = controller.runningOn(region);
      const details = { region_id: region };
      if (running !== undefined) {
        return refuse('PeersLeft', describeProgress(running), 'wait', { ...details, operator_id: running.id });
      }
      return (
        stopped ??
        coordinator.misplacedReason(region) ??
        (cluster.tree.get(region)?.leader === undefined
          ? refuse('NoLeader', `region ${region} has no known leader`, 'check its stores', details)
          : refuse('PeersLeft', `region ${region} has a peer on store ${id}`, 'wait', details))
      );
    });
    // A stopped checker blocks many regions, and is listed once and first.
    return [...new Set(blockers)].sort((a, b) => Number(b === stopped) - Number(a === stopped));
  }
}

const removedRecord = (record: StoreRecord): StoreRecord => ({
  ...record,
  store: { ...record.store, state: 'tombstone' },
  settings: changedSettings(record, { pause: undefined }),
});

/** Returns a store, unless it is unknown or its settings have another version than the expected one. */
function findStore(cluster: Cluster, id: StoreId, expected: number | undefined): Result<StoreInfo> {
  const info = cluster.store(id);
  if (info === undefined) {
    return refused(storeNotFound(id));
  }
  const { version } = settingsOf(info);
  return expected === undefined || expected === version
    ? ok(info)
    : refused(versionConflict(`the settings record of store ${id}`, version, expected, { store_id: id }));
}

/** Returns the record of a store whose settings may change. */
export function changeable(cluster: Cluster, id: StoreId, expectVersion: number | undefined): Result<StoreRecord> {
  const found = findStore(cluster, id, expectVersion);
  if (found.type === 'refused') {
    return found;
  }
  const { record } = found.value;
  return record.store.state === 'tombstone' ? refused(storeRemoved(id)) : ok(record);
}

/**
 * Whether the store's directory was restored to an earlier state, from which its start count then continues. Normally each start has
 * a larger count than all earlier ones, unless the same process repeats its announcement. A copy that starts within the same
 * second as its original cannot be told from that.
 */
const isRolledBack = (known: StoreRecord, store: Store, starts: number): boolean =>
  known.starts !== undefined &&
  (starts < known.starts || (starts === known.starts && store.startTimestamp !== known.store.startTimestamp));

const storeRolledBack = (id: StoreId, starts: number, known: number): Refusal =>
  refuse(
    'StoreRolledBack',
    `store ${id} reports start number ${starts}, but has started ${known} times: its data directory is an outdated copy`,
    'move its directory aside, remove the store and start an empty one',
    { store_id: id, starts, known_starts: known },
  );

export const storeRemoved = (id: StoreId): Refusal =>
  refuse('StoreRemoved', `store ${id} was removed from the cluster`, 'start a new store with an empty directory', {
    store_id: id,
  });
