/**
 * Changes an archive. Objects are written first, and count once a manifest names them. A manifest is created only if its number is
 * free, so of two writers one fails at its next manifest, and whatever it has written meanwhile is never read.
 *
 * A writer begins with a manifest, whose number names its objects. Those of earlier writers can therefore be deleted as soon as no
 * manifest names them.
 */
import { AppError } from '../../base/app-error.ts';
import { equalBytes } from '../../base/bytes.ts';
import { type ObjectStore, readWhole } from '../../objectstore/object-store.ts';
import { encodeManifest, type Manifest, type ObjectRef } from './manifest.ts';
import { sha256Of } from '../format/sha256.ts';
import { listManifests, manifestName, readNewestManifest } from './reader.ts';

export const DATA = 'data/';
/** Older manifests only serve if the newest is corrupt. */
const MANIFESTS_KEPT = 8;
/** The previous writer may still be creating manifests. */
const TAKEOVERS_MAX = 50;

export class ArchiveTakenOverError extends AppError {
  constructor(store: ObjectStore) {
    super('ArchiveTakenOver', `another process has taken over or stopped the archive ${store.describe()}`, {
      hint: 'run only one "braid archive run" for each archive; the archive is intact',
    });
  }
}

/** Runs a call of the object store, and may repeat it after a failure. */
export type Attempt = <T>(call: () => Promise<T>) => Promise<T>;

/** Returns the writer that created an object, or undefined if the name is not that of a writer. */
export function writerOf(name: string): number | undefined {
  const writer = /^data\/(\d+)-\d+\.[a-z]+$/.exec(name)?.[1];
  return writer === undefined ? undefined : Number(writer);
}

export class ArchiveWriter {
  readonly store: ObjectStore;
  /** The number of its first manifest. */
  readonly id: number;
  /** What the next manifest will say. */
  draft: Manifest;
  /** The objects that are being written, and that the draft does not name yet. */
  readonly inFlight: Set<string> = new Set();
  attempt: Attempt = (call) => call();
  #committed: Manifest;
  /** The manifest of a commit that was interrupted. It may exist, so its number cannot get other content. */
  #unconfirmed: Manifest | undefined;
  #sha256: string;
  #objects = 0;

  private constructor(store: ObjectStore, manifest: Manifest, sha256: string) {
    this.store = store;
    this.id = manifest.number + 1;
    this.draft = manifest;
    this.#committed = manifest;
    this.#sha256 = sha256;
  }

  /** @param prepare gets the newest manifest, if there is one, and returns the content of the next */
  static async takeOver(
    store: ObjectStore,
    nonce: number,
    prepare: (newest: Manifest | undefined) => Manifest,
  ): Promise<ArchiveWriter> {
    for (let takeovers = 1; ; takeovers++) {
      const newest = await readNewestManifest(store);
      const number = newest?.corruptNumbers[0] ?? newest?.manifest.number ?? 0;
      const writer = new ArchiveWriter(store, { ...prepare(newest?.manifest), number, nonce }, newest?.sha256 ?? '');
      try {
        await writer.commit();
        return writer;
      } catch (error) {
        if (!(error instanceof ArchiveTakenOverError) || takeovers === TAKEOVERS_MAX) {
          throw error;
        }
      }
    }
  }

  get committed(): Manifest {
    return this.#committed;
  }

  update(change: Partial<Manifest>): void {
    this.draft = { ...this.draft, ...change };
  }

  newName(extension: string): string {
    return `${DATA}${this.id}-${++this.#objects}.${extension}`;
  }

  /** Writes an object, and then lets `use` put it into the draft. */
  async put(extension: string, content: Uint8Array, use: (ref: ObjectRef) => void): Promise<void> {
    const name = this.newName(extension);
    this.inFlight.add(name);
    // If the name exists, an attempt whose answer was lost has created it.
    await this.attempt(() => this.store.create(name, content));
    use({ name, sha256: sha256Of(content), bytes: content.length });
    this.inFlight.delete(name);
  }

  /** Publishes the draft. Only one call may run at a time. @throws ArchiveTakenOverError */
  async commit(): Promise<void> {
    if (this.#unconfirmed !== undefined) {
      await this.#publish(this.#unconfirmed);
    }
    await this.#publish({ ...this.draft, number: this.#committed.number + 1, previousSha256: this.#sha256 });
  }

  async #publish(manifest: Manifest): Promise<void> {
    const { store, attempt } = this;
    this.#unconfirmed = manifest;
    const name = manifestName(manifest.number);
    const content = encodeManifest(manifest);
    // If the name exists, an attempt whose answer was lost may have created it.
    const isCreated = await attempt(async () => (await store.create(name, content)) || this.#holds(name, content));
    // A writer that was paused for long can create a number that its successor has already removed.
    const numbers = isCreated ? await attempt(() => listManifests(store)) : [];
    if (numbers.at(-1) !== manifest.number) {
      throw new ArchiveTakenOverError(store);
    }
    this.#unconfirmed = undefined;
    this.#committed = manifest;
    this.#sha256 = sha256Of(content);
    for (const number of numbers.slice(0, -MANIFESTS_KEPT)) {
      // The next manifest tries again.
      await store.remove(manifestName(number)).catch(() => {});
    }
  }

  async #holds(name: string, content: Uint8Array): Promise<boolean> {
    const numbers = await listManifests(this.store);
    const isNewest = manifestName(numbers.at(-1) ?? 0) === name;
    const stored = isNewest ? await readWhole(this.store.read(name), content.length) : undefined;
    return stored !== undefined && equalBytes(stored, content);
  }
}
