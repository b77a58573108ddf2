/**
 * Limits the memory of large messages that are still arriving. A client can begin any number of them, and a handler sees a message only
 * when it is complete. Beyond its client's share, a stream is not read until earlier messages have arrived.
 *
 * A message is charged as a whole when it begins, so it never waits again, and a caller without a charge may always begin one. A caller
 * therefore waits only for its own messages.
 */
import { hasClientShare } from '../../base/fair-share.ts';
import { StallMonitor, type Transfer } from '../../base/stall-monitor.ts';
import { KIB } from '../../base/units.ts';
import type { Caller } from '../../env/net.ts';

/** A message of up to this size is not charged. */
export const SMALL_MESSAGE_BYTES: number = 64 * KIB;

/** The streams between the servers of a cluster. The limits for clients must not delay them or keep them out. */
export const SERVER_METHOD: RegExp = /^\/braid\.(peer|pd)\./;

/** A certificate's name, an SDK client, or a connection. */
type Party = string | object;

export interface Uploader {
  readonly caller: Party;
  readonly client: Party;
}

/** The charge for one message. */
export interface Upload extends Transfer {
  readonly uploader: Uploader;
  readonly bytes: number;
  /** Called when a message that had to wait may continue. */
  readonly onAdmitted: () => void;
}

/** Identifies a caller as the store's scheduler does, which tells the clients of an administrator apart. */
export function uploaderOf(caller: Caller | undefined, clientId: string | undefined, connection: object): Uploader {
  const client = clientId === undefined ? connection : JSON.stringify([clientId, caller?.name]);
  return { client, caller: caller !== undefined && caller.role !== 'admin' ? `certificate ${caller.name}` : client };
}

function addTo(totals: Map<Party, number>, party: Party, change: number): void {
  const total = (totals.get(party) ?? 0) + change;
  if (total === 0) {
    totals.delete(party);
  } else {
    totals.set(party, total);
  }
}

export class UploadLimit {
  readonly #capacityBytes: number;
  readonly #admitted = new Set<Upload>();
  readonly #bytesByCaller = new Map<Party, number>();
  readonly #bytesByClient = new Map<Party, number>();
  /** The set of each client is in the order of arrival, and is not empty. */
  #waiting = new Map<Party, Set<Upload>>();
  readonly #stalls: StallMonitor<Party>;
  #usedBytes = 0;

  constructor(capacityBytes: number) {
    this.#capacityBytes = capacityBytes;
    this.#stalls = new StallMonitor({
      capacityBytes,
      holdings: () =>
        [...this.#admitted].map((upload) => ({ transfer: upload, owner: upload.uploader.client, bytes: upload.bytes })),
      waiting: () => this.#waiting.keys(),
      // The clients that have waited longest may have frozen together with the stalled ones, so the newest go first.
      beforeDrops: () => {
        this.#waiting = new Map([...this.#waiting].reverse());
      },
      setTimer: (delayMs, callback) => void setTimeout(callback, delayMs).unref(),
    });
  }

  /** Returns whether the message may continue now. If not, it waits. In both cases, {@link end} must follow. */
  begin(upload: Upload): boolean {
    const { uploader } = upload;
    const waiting = this.#waiting.get(uploader.client);
    if (waiting === undefined && this.#hasSpace(uploader)) {
      this.#admit(upload);
      return true;
    }
    this.#stalls.noteShortage(uploader.client);
    this.#waiting.set(uploader.client, (waiting ?? new Set<Upload>()).add(upload));
    return false;
  }

  /** Call this when the message is complete, or its stream has ended. */
  end(upload: Upload): void {
    if (!this.#admitted.delete(upload)) {
      this.#stopWaiting(upload);
      return;
    }
    this.#add(upload, -1);
    for (const waiting of this.#waiting.values()) {
      for (const next of waiting) {
        if (!this.#hasSpace(next.uploader)) {
          break;
        }
        this.#stopWaiting(next);
        this.#admit(next);
        next.onAdmitted();
      }
    }
  }

  #hasSpace({ caller, client }: Uploader): boolean {
    const callerBytes = this.#bytesByCaller.get(caller);
    const ownBytes = this.#bytesByClient.get(client) ?? 0;
    return callerBytes === undefined || hasClientShare(ownBytes, callerBytes, this.#usedBytes, this.#capacityBytes);
  }

  #admit(upload: Upload): void {
    this.#admitted.add(upload);
    this.#add(upload, 1);
  }

  #stopWaiting(upload: Upload): void {
    const waiting = this.#waiting.get(upload.uploader.client);
    if (waiting?.delete(upload) === true && waiting.size === 0) {
      this.#waiting.delete(upload.uploader.client);
    }
  }

  #add({ uploader, bytes }: Upload, sign: 1 | -1): void {
    // Half of the capacity exhausts any share. A higher charge would let one stalled message take the shares of other callers.
    const change = sign * Math.min(bytes, Math.ceil(this.#capacityBytes / 2));
    this.#usedBytes += change;
    addTo(this.#bytesByCaller, uploader.caller, change);
    addTo(this.#bytesByClient, uploader.client, change);
  }
}
