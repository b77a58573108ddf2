/**
 * Limits the memory of large messages that are still arriving. A client can begin any number of them, and a handler sees a message only
 * when it is complete. Beyond its caller's share, a stream is not read until the caller's earlier messages have arrived.
 *
 * A message is charged as a whole when it begins, so it never waits again, and a caller without a charge may always begin one. A caller
 * therefore waits only for its own messages.
 */
import { hasShare } from '../../base/fair-share.ts';
import { KIB } from '../../base/units.ts';
import type { Caller } from '../../env/net.ts';

/** A message of up to this size is not charged. */
export const SMALL_MESSAGE_BYTES: number = 64 * KIB;

/** The streams between the servers of a cluster. The limits for clients must not delay them or keep them out. */
export const SERVER_METHOD: RegExp = /^\/braid\.(peer|pd)\./;

/** A certificate's name, an SDK client, or a connection. */
export type Uploader = string | object;

/** The charge for one message. */
export interface Upload {
  readonly uploader: Uploader;
  readonly bytes: number;
  /** Called when a message that had to wait may continue. */
  readonly onAdmitted: () => void;
}

/** Identifies a caller as the store's scheduler does, which tells the clients of an administrator apart. */
export function uploaderOf(caller: Caller | undefined, clientId: string | undefined, connection: object): Uploader {
  if (caller !== undefined && caller.role !== 'admin') {
    return `certificate ${caller.name}`;
  }
  return clientId === undefined ? connection : `client ${clientId} ${caller?.name ?? ''}`;
}

export class UploadLimit {
  readonly #capacityBytes: number;
  readonly #admitted = new Set<Upload>();
  readonly #bytesByUploader = new Map<Uploader, number>();
  /** Each set is in the order of arrival, and is not empty. */
  readonly #waiting = new Map<Uploader, Set<Upload>>();
  #usedBytes = 0;

  constructor(capacityBytes: number) {
    this.#capacityBytes = capacityBytes;
  }

  /** Returns whether the message may continue now. If not, it waits. In both cases, {@link end} must follow. */
  begin(upload: Upload): boolean {
    const { uploader } = upload;
    const waiting = this.#waiting.get(uploader);
    if (waiting === undefined && this.#hasSpace(uploader)) {
      this.#admit(upload);
      return true;
    }
    this.#waiting.set(uploader, (waiting ?? new Set<Upload>()).add(upload));
    return false;
  }

  /** Call this when the message is complete, or its stream has ended. */
  end(upload: Upload): void {
    if (!this.#admitted.delete(upload)) {
      this.#stopWaiting(upload);
      return;
    }
    this.#add(upload, -1);
    for (const [uploader, waiting] of this.#waiting) {
      for (const next of waiting) {
        if (!this.#hasSpace(uploader)) {
          break;
        }
        this.#stopWaiting(next);
        this.#admit(next);
        next.onAdmitted();
      }
    }
  }

  #hasSpace(uploader: Uploader): boolean {
    const ownBytes = this.#bytesByUploader.get(uploader);
    return ownBytes === undefined || hasShare(ownBytes, this.#usedBytes, this.#capacityBytes);
  }

  #admit(upload: Upload): void {
    this.#admitted.add(upload);
    this.#add(upload, 1);
  }

  #stopWaiting(upload: Upload): void {
    const waiting = this.#waiting.get(upload.uploader);
    if (waiting?.delete(upload) === true && waiting.size === 0) {
      this.#waiting.delete(upload.uploader);
    }
  }

  #add({ uploader, bytes }: Upload, sign: 1 | -1): void {
    // Half of the capacity exhausts any share. A higher charge would let one stalled message take the shares of other callers.
    const change = sign * Math.min(bytes, Math.ceil(this.#capacityBytes / 2));
    const ownBytes = (this.#bytesByUploader.get(uploader) ?? 0) + change;
    this.#usedBytes += change;
    if (ownBytes === 0) {
      this.#bytesByUploader.delete(uploader);
    } else {
      this.#bytesByUploader.set(uploader, ownBytes);
    }
  }
}
