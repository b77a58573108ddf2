/** Passes the requests of `db.lock` and `db.election` to the lock of their key. */
import { copyBytes, toLatin1 } from '../../base/bytes.ts';
import { FREE_LOCK, type LockRecord } from '../../codec/lock-record.ts';
import { type LockHost, type LockOutcome, type LockRequest, ServedLock } from './served-lock.ts';

/** The records of this many held locks are remembered, which saves their release a read. */
const REMEMBERED_MAX = 1_024;
const REMEMBERED_CHARS_MAX = 4_096;

export class LockService {
  readonly #host: LockHost;
  readonly #served = new Map<string, ServedLock>();
  /** Oldest first. */
  readonly #remembered = new Map<string, LockRecord>();

  constructor(host: LockHost) {
    this.#host = host;
  }

  /** The request must have passed `requestProblem`. */
  serve(request: LockRequest, respond: (outcome: LockOutcome) => void): void {
    this.#lockOf(request.key).serve(request, respond);
  }

  #lockOf(key: Uint8Array): ServedLock {
    const name = toLatin1(key);
    let lock = this.#served.get(name);
    if (lock === undefined) {
      const guess = this.#remembered.get(name) ?? FREE_LOCK;
      lock = new ServedLock(this.#host, copyBytes(key), guess, (record) => this.#onIdle(name, record));
      this.#remembered.delete(name);
      this.#served.set(name, lock);
    }
    return lock;
  }

  #onIdle(name: string, record: LockRecord): void {
    const chars = record.claims.reduce((sum, { id, value = '' }) => sum + id.length + value.length, name.length);
    this.#served.delete(name);
    if (record.claims.length > 0 && chars <= REMEMBERED_CHARS_MAX) {
      this.#remembered.set(name, record);
    }
    if (this.#remembered.size > REMEMBERED_MAX) {
      this.#remembered.delete(this.#remembered.keys().next().value as string);
    }
  }
}
