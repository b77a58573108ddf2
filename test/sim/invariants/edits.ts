/**
 * U10: data that people edited on one store differ from the log only while their region is unavailable, or behind a fence
 * that is on that disk, whatever splits, merges or crashes. Nobody else is fenced, and at rest nobody at all. Whose data are right
 * follows from the request for the reload, not from the lock that the product makes of it.
 */
import { decodeFence } from '../../../src/codec/raft-records.ts';
import { fenceKey } from '../../../src/engine/keyspace.ts';
import type { Region } from '../../../src/meta/region.ts';
import type { DiskView } from './durable.ts';
import { describeRegion, violated } from './observed.ts';

export interface Edit {
  readonly store: number;
  /** As it was then: unavailable. */
  readonly region: Region;
  readonly key: Uint8Array;
  /** Undefined: the row was removed. */
  readonly stored: Uint8Array | undefined;
}

export class Edits {
  /** By the reason given for it: the store that a reload was asked to trust. Reloads that are not listed trust the majority. */
  readonly #trusted: Map<string, number> = new Map();
  /** No reload has taken its region yet. */
  #open: Edit | undefined;
  /** Stores that hold other data than the log makes. */
  readonly #wrong: Set<number> = new Set();

  onEdit(edit: Edit): void {
    this.#open = edit;
    this.#wrong.add(edit.store);
  }

  /** A reload is about to be requested in which the data of `store` are right. @returns the reason to give, by which it is recognized */
  askToTrust(store: number): string {
    const reason = `import ${this.#trusted.size + 1}`;
    this.#trusted.set(reason, store);
    return reason;
  }

  /** The state of a region has changed. @returns the edit that is the truth from here on */
  onChange({ id, maintenance, peers }: Region): Edit | undefined {
    const edit = this.#open;
    if (edit?.region.id !== id || maintenance?.lock?.kind !== 'reload') {
      return undefined;
    }
    this.#open = undefined;
    if (this.#trusted.get(maintenance.reason) !== edit.store) {
      return undefined;
    }
    for (const { storeId } of peers) {
      this.#wrong.add(storeId);
    }
    return edit;
  }

  /** All replicas have been rebuilt: every difference is a fault again. */
  onMended(): void {
    this.#wrong.clear();
  }

  mayDiffer(store: number): boolean {
    return this.#wrong.has(store);
  }

  /** The replica holds other data than its log makes. */
  checkHidden(store: number, view: DiskView, region: Region): void {
    const bytes = view.get(fenceKey(region.id));
    const peer = region.peers.find(({ storeId }) => storeId === store);
    const isFenced = bytes !== undefined && decodeFence(bytes).peerId === peer?.id;
    if (!isFenced && peer !== undefined && region.maintenance?.mode !== 'unavailable') {
      violated('U10', `store ${store} holds wrong data in ${describeRegion(region)}, and no fence`);
    }
  }
}
