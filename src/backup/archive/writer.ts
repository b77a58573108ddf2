/**
 * Changes an archive. Objects are written first, and count once a manifest names them. A manifest is created only if its number is
 * free, so of two writers one fails at its next manifest, and whatever it has written meanwhile is never read.
 *
 * A writer begins with a manifest, whose number names its objects. Those of earlier writers can therefore be deleted as soon as no
 * manifest names them.
 *
 * A share can be unmounted, and a disk rolled back. A write therefore counts only if the last manifest is there before and after it.
 */
import { AppError } from '../../base/app-error.ts';
import { hasObject, ObjectReadError, type ObjectStore } from '../../objectstore/object-store.ts';
import { sha256Of } from '../format/sha256.ts';
import { manifestName, manifestsFrom } from './manifest-names.ts';
import { createdMsOf, encodeManifest, type Manifest, type ObjectRef } from './manifest.ts';
import { ignoringDamage, readManifest, readNewestManifest } from './reader.ts';

export const DATA = 'data/';
/** The previous writer may still be creating manifests. */
const TAKEOVERS_MAX = 50;

export class ArchiveTakenOverError extends AppError {
  constructor(store: ObjectStore) {
    super('ArchiveTakenOver', `another process has taken over or stopped the archive ${store.describe()}`, {
      hint: 'run only one "braid archive run" for each archive; the archive is intact',
    });
  }
}

/** The process that has taken over was `stopArchive`. */
export class ArchiveStoppedError extends ArchiveTakenOverError {}

/** The location is empty, or shows a newer archive. The writer waits for its own to return. */
export class ArchiveMissingError extends ObjectReadError {
  constructor(store: ObjectStore) {
    super(
      store.describe(),
      'the archive has disappeared',
      undefined,
      'mount it again, or restart the archiver to begin a new archive',
    );
  }
}

/** The location shows an earlier state of the archive, or an older archive. A new writer must continue from that. */
export class ArchiveReplacedError extends AppError {
  constructor(store: ObjectStore) {
    super('InputFile', `the manifest that was last written to ${store.describe()} is missing or corrupt`);
  }
}

/** Runs a call of the object store, and may repeat it after a failure. */
export type Attempt = <T>(call: () => Promise<T>) => Promise<T>;

/** Returns the writer that created an object, or undefined if the name is not that of a writer. */
export function writerOf(name: string): number | undefined {
  const writer = /^data\/(\d+)-(?:\d+-)?\d+\.[a-z]+$/.exec(name)?.[1];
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
  /** The objects that are known to exist, although a listing may omit them. */
  readonly knownObjects: Set<string> = new Set();
  /** The numbers of the manifests that were not removed yet, in ascending order, with the times of their newest points if known. */
  readonly knownManifests: Map<number, number | undefined> = new Map();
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
      newest?.listedNumbers.forEach((listed) => writer.knownManifests.set(listed, undefined));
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

  /** The manifests from which this writer or a successor may continue. */
  get liveManifests(): readonly Manifest[] {
    return [this.#committed, this.#unconfirmed ?? this.draft, this.draft];
  }

  update(change: Partial<Manifest>): void {
    this.draft = { ...this.draft, ...change };
  }

  /** Writes an object, and returns its name, which stays in `inFlight` until the caller removes it. */
  async write(extension: string, content: Uint8Array, attempt: Attempt = this.attempt): Promise<string> {
    // The id alone is not unique, because it repeats after manifests were lost.
    const name = `${DATA}${this.id}-${this.draft.nonce}-${++this.#objects}.${extension}`;
    this.inFlight.add(name);
    await attempt(async () => {
      await this.#requirePresence();
      // If the name exists, an attempt whose answer was lost has created it.
      await this.store.create(name, content);
      await this.#requirePresence();
    });
    this.knownObjects.add(name);
    return name;
  }

  /** Writes an object, and then lets `use` put it into the draft. */
  async put(extension: string, content: Uint8Array, use: (ref: ObjectRef) => void, attempt?: Attempt): Promise<void> {
    const name = await this.write(extension, content, attempt);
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

  /** Checks that the store has the last manifest. @throws ArchiveMissingError, ArchiveReplacedError, ArchiveTakenOverError */
  async requireArchive(): Promise<void> {
    const { number } = this.#committed;
    if (!(await this.#holds(number, this.#sha256))) {
      await this.#requireNewest(number);
    }
  }

  /** Like `requireArchive`, but it does not read the manifest. */
  async #requirePresence(): Promise<void> {
    const { number } = this.#committed;
    if (number > 0 && !(await hasObject(this.store, manifestName(number)))) {
      await this.#requireNewest(number);
    }
  }

  /** Throws what has happened to the archive, unless its newest manifest is of this writer and has at least this number. */
  async #requireNewest(number: number): Promise<void> {
    const { store } = this;
    const own = this.#committed;
    const found = (await readNewestManifest(store))?.manifest;
    if (found?.nonce === own.nonce && found.number >= number) {
      return;
    }
    if (found === undefined) {
      throw new ArchiveMissingError(store);
    }
    const isStarting = own.number < this.id;
    if (isStarting || (found.stream === own.stream && found.nonce !== own.nonce && found.number >= this.id)) {
      throw found.isStopped ? new ArchiveStoppedError(store) : new ArchiveTakenOverError(store);
    }
    // Of two archives at one path, the newer was begun in the empty mount point.
    const isOlder = createdMsOf(found) < createdMsOf(own);
    throw found.stream === own.stream || isOlder ? new ArchiveReplacedError(store) : new ArchiveMissingError(store);
  }

  async #publish(manifest: Manifest): Promise<void> {
    const { store, attempt } = this;
    const { number } = manifest;
    this.#unconfirmed = manifest;
    const content = encodeManifest(manifest);
    const sha256 = sha256Of(content);
    await attempt(async () => {
      // The predecessor of a writer's first manifest may be corrupt.
      await (number === this.id ? this.#requirePresence() : this.requireArchive());
      // If the name exists, an attempt whose answer was lost may have created it.
      const isCreated = (await store.create(manifestName(number), content)) || (await this.#holds(number, sha256));
      // A writer that was paused for long can create a number that its successor has already removed.
      const numbers = isCreated ? await manifestsFrom(store, number - 1) : [];
      if (numbers.at(-1) !== number) {
        await this.#requireNewest(number);
      } else if (number > 1 && numbers.length === 1) {
        // The archive has disappeared during the write, and this manifest must not pass for it.
        await store.remove(manifestName(number));
        throw new ArchiveMissingError(store);
      }
    });
    this.#unconfirmed = undefined;
    this.#committed = manifest;
    this.#sha256 = sha256;
    this.knownManifests.set(number, manifest.newest?.untilMs ?? 0);
  }

  async #holds(number: number, sha256: string): Promise<boolean> {
    return (await readManifest(this.store, number).catch(ignoringDamage))?.sha256 === sha256;
  }
}
