/** A frozen view of the database, with what it pins of the value files and what the caches have to know of it. */
import { assert } from '../../base/assert.ts';
import type { EngineSnapshot } from '../../env/engine.ts';
import type { NativeSnapshot } from './native.ts';
import type { Generation } from './values/readers.ts';

export class LevelSnapshot implements EngineSnapshot {
  readonly generation: Generation;
  /** See `row-cache.ts`. */
  readonly mark: number;
  /** The newest write that it shows for certain. */
  readonly lastWrite: number;
  readonly #onClose: (snapshot: LevelSnapshot) => void;
  readonly #native: NativeSnapshot;
  #isClosed = false;
  /** Reads that may still turn to the database. */
  #holds = 0;

  constructor(
    native: NativeSnapshot,
    generation: Generation,
    mark: number,
    lastWrite: number,
    onClose: (snapshot: LevelSnapshot) => void,
  ) {
    this.#native = native;
    this.generation = generation;
    this.mark = mark;
    this.lastWrite = lastWrite;
    this.#onClose = onClose;
  }

  get native(): NativeSnapshot {
    assert(!this.#isClosed, 'a snapshot is read after it was closed');
    return this.#native;
  }

  close(): void {
    if (!this.#isClosed) {
      this.#isClosed = true;
      this.#closeIfUnused();
      this.#onClose(this);
    }
  }

  /** Keeps it readable until {@link release}, even if it is closed meanwhile. */
  hold(): void {
    this.#holds++;
  }

  release(): void {
    this.#holds--;
    this.#closeIfUnused();
  }

  #closeIfUnused(): void {
    if (this.#isClosed && this.#holds === 0) {
      // This ends once the reads that use it have finished. It does no I/O and cannot fail.
      void this.#native.close();
    }
  }
}

export const readOptions = (snapshot: EngineSnapshot | undefined): { snapshot: NativeSnapshot } | undefined => {
  if (snapshot === undefined) {
    return undefined;
  }
  assert(snapshot instanceof LevelSnapshot, 'a snapshot of another engine');
  return { snapshot: snapshot.native };
};
