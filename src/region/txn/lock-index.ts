/**
 * The keys of a region that may be locked. Locks are stored among the states of all recently written keys, so finding them takes a
 * long scan. A leader that is asked repeatedly scans once, and from then on notes the keys that its queue may lock.
 */

/** The index is dropped when it has this many keys, or when nobody has read it for this long. */
const KEYS_MAX = 50_000;
const UNUSED_MS_MAX = 30_000;

export class LockIndex {
  /** The term and the epoch version for which the index holds. */
  readonly scope: string;
  /** Whether a scan has added the locks from before the index was created. */
  isComplete = false;
  /** Counts the calls of {@link note}. */
  notes = 0;
  usedAtMs = 0;
  /** The keys in Latin-1, each with the number of its last note. */
  readonly #keys = new Map<string, number>();

  constructor(scope: string) {
    this.scope = scope;
  }

  /** In key order. */
  get keys(): Uint8Array[] {
    return [...this.#keys.keys()].sort().map((key) => Buffer.from(key, 'latin1'));
  }

  note(keys: readonly string[]): void {
    this.notes++;
    keys.forEach((key) => this.#keys.set(key, this.notes));
  }

  /** @param notes the value of {@link notes} before the read that has found the key unlocked was sent to the region */
  forget(key: string, notes: number): void {
    if ((this.#keys.get(key) ?? 0) <= notes) {
      this.#keys.delete(key);
    }
  }

  isWorthKeeping(nowMs: number): boolean {
    return this.#keys.size <= KEYS_MAX && nowMs - this.usedAtMs <= UNUSED_MS_MAX;
  }
}
