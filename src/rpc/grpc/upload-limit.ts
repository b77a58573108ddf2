/**
 * Limits the memory of large unary requests that are still arriving. A client can begin any number of them on one connection, and a
 * handler sees a request only when it is complete. Beyond the caller's share, a stream is refused, which tells gRPC clients to retry.
 */
import { constants, type Http2Stream } from 'node:http2';
import { hasShare } from '../../base/fair-share.ts';
import { KIB } from '../../base/units.ts';
import type { CallerSocket } from './port.ts';

const HEADER_BYTES = 5;
const SMALL_REQUEST_BYTES: number = 64 * KIB;

export class UploadLimit {
  readonly #capacityBytes: number;
  /** The key is the name in the certificate, or else the connection. */
  readonly #bytesByCaller = new Map<unknown, number>();
  #usedBytes = 0;

  constructor(capacityBytes: number) {
    this.#capacityBytes = capacityBytes;
  }

  watch(stream: Http2Stream): void {
    stream.once('data', (first: Buffer) => {
      const bytes = first.length < HEADER_BYTES ? 0 : first.readUInt32BE(1);
      const { session } = stream;
      // A request that is complete may run, so it must not be reported as refused.
      if (bytes <= Math.max(SMALL_REQUEST_BYTES, first.length) || session?.destroyed !== false) {
        return;
      }
      const caller = (session.socket as CallerSocket).caller?.name ?? session;
      const ownBytes = this.#bytesByCaller.get(caller) ?? 0;
      if (ownBytes > 0 && !hasShare(ownBytes, this.#usedBytes, this.#capacityBytes)) {
        stream.removeAllListeners('data').close(constants.NGHTTP2_REFUSED_STREAM);
        return;
      }
      const release = (): void => {
        stream.off('end', release).off('close', release);
        this.#add(caller, -bytes);
      };
      this.#add(caller, bytes);
      stream.on('end', release).on('close', release);
    });
  }

  #add(caller: unknown, bytes: number): void {
    const ownBytes = (this.#bytesByCaller.get(caller) ?? 0) + bytes;
    this.#usedBytes += bytes;
    if (ownBytes === 0) {
      this.#bytesByCaller.delete(caller);
    } else {
      this.#bytesByCaller.set(caller, ownBytes);
    }
  }
}
