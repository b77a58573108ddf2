/**
 * One directory of a simulated file system. It outlives the processes that use it.
 *
 * - A write is in the page cache at once, and durable when it completes. A power cut keeps any of its sectors.
 * - A created, renamed or removed name is visible at once, and durable when a later sync of the directory completes. A power
 *   cut keeps any of these changes.
 * - The death of a process leaves the page cache as it is, so a later power cut can still take what the process left unsynced.
 */
import { basename } from 'node:path';
import { assert } from '../../../src/base/assert.ts';
import type { FileSystem, ReadableFile, WritableFile } from '../../../src/env/files.ts';
import type { Rng } from '../../../src/env/rng.ts';
import type { CrashKind } from '../memory/crash-model.ts';
import { type Device, systemError, type Target } from './device.ts';

const SECTOR_BYTES = 512;

interface Write {
  readonly position: number;
  readonly bytes: Uint8Array;
}

class Content {
  #memory = new Uint8Array(0);
  #length = 0;

  get bytes(): Uint8Array {
    return this.#memory.subarray(0, this.#length);
  }

  write({ position, bytes }: Write): void {
    this.#length = Math.max(this.#length, position + bytes.length);
    if (this.#length > this.#memory.length) {
      const larger = new Uint8Array(2 * this.#length);
      larger.set(this.#memory);
      this.#memory = larger;
    }
    this.#memory.set(bytes, position);
  }
}

class File {
  #cached = new Content();
  readonly #durable = new Content();
  readonly #unsynced = new Set<Write>();

  read(offset: number, length: number): Uint8Array {
    return Buffer.from(this.#cached.bytes.subarray(offset, offset + length));
  }

  begin(write: Write): void {
    this.#cached.write(write);
    this.#unsynced.add(write);
  }

  persist(write: Write): void {
    this.#durable.write(write);
    this.#unsynced.delete(write);
  }

  /** @returns the number of sectors that are lost */
  cutPower(isKept: () => boolean): number {
    let lost = 0;
    for (const { position, bytes } of this.#unsynced) {
      for (let at = 0, end = 0; at < bytes.length; at = end) {
        end = at + SECTOR_BYTES - ((position + at) % SECTOR_BYTES);
        if (isKept()) {
          this.#durable.write({ position: position + at, bytes: bytes.subarray(at, end) });
        } else {
          lost++;
        }
      }
    }
    this.#unsynced.clear();
    this.#cached = new Content();
    this.#cached.write({ position: 0, bytes: this.#durable.bytes });
    return lost;
  }
}

/** One atomic change of the directory. */
interface NameChange {
  readonly removed?: string;
  readonly added?: readonly [name: string, file: File];
}

function applyChange(names: Map<string, File>, { removed, added }: NameChange): void {
  if (removed !== undefined) {
    names.delete(removed);
  }
  if (added !== undefined) {
    names.set(...added);
  }
}

const kindOf = (name: string): string => (name.endsWith('.raft') ? 'log segments' : 'value files');
const targetOf = (name: string): Target => (name.endsWith('.raft') ? 'log' : 'database');

export class SimDirectory {
  readonly #count: (what: string) => void;
  readonly #durable = new Map<string, File>();
  #names = new Map<string, File>();
  #unsynced: NameChange[] = [];

  constructor(count: (what: string) => void) {
    this.#count = count;
  }

  crash(kind: CrashKind, rng: Rng): void {
    if (kind === 'kill') {
      return;
    }
    const share = kind === 'keep-all' ? 1 : kind === 'lose-unsynced' ? 0 : rng.pick([0, 0, 0.5, 0.5, 1]);
    for (const change of this.#unsynced.splice(0)) {
      if (rng.chance(share)) {
        applyChange(this.#durable, change);
      } else {
        this.#count('directory changes lost');
      }
    }
    this.#names = new Map(this.#durable);
    for (const file of this.#names.values()) {
      if (file.cutPower(() => rng.chance(share)) > 0) {
        this.#count('unsynced writes lost');
      }
    }
  }

  /** Flips the last bit of these bytes in each value file that contains them. */
  flipBitIn(bytes: Uint8Array): void {
    for (const [name, file] of this.#names) {
      const at = name.endsWith('.values') ? Buffer.from(file.read(0, Infinity)).lastIndexOf(bytes) : -1;
      if (at >= 0) {
        const write = { position: at + bytes.length - 1, bytes: Uint8Array.of((bytes.at(-1) as number) ^ 1) };
        file.begin(write);
        file.persist(write);
      }
    }
  }

  /** The file system of one process. Only the last part of a path counts. */
  mount(device: Device): FileSystem {
    return {
      list: () => device.read(() => [...this.#names.keys()]),
      readFile: (path) => device.read(() => this.#find(basename(path)).read(0, Infinity)),
      openForReading: (path) => readable(this.#find(basename(path)), device),
      openForWriting: (path, content) => device.read(() => this.#openForWriting(basename(path), content, device)),
      rename: (from, to) => device.read(() => this.#rename(basename(from), basename(to))),
      remove: (path) => device.read(() => this.#remove(basename(path))),
      syncDirectory: () => this.#sync(device),
    };
  }

  #find(name: string): File {
    const file = this.#names.get(name);
    if (file === undefined) {
      throw systemError('ENOENT', `there is no file ${name}`);
    }
    return file;
  }

  #change(change: NameChange): void {
    applyChange(this.#names, change);
    this.#unsynced.push(change);
  }

  #openForWriting(name: string, content: 'empty' | 'kept', device: Device): WritableFile {
    if (content === 'empty') {
      this.#change({ added: [name, new File()] });
      this.#count(`${kindOf(name)} created`);
    }
    return writable(this.#find(name), device, targetOf(name));
  }

  #rename(from: string, to: string): void {
    this.#change({ removed: from, added: [to, this.#find(from)] });
    this.#count(`${kindOf(to)} reused`);
  }

  #remove(name: string): void {
    if (this.#names.has(name)) {
      this.#change({ removed: name });
      this.#count(`${kindOf(name)} removed`);
    }
  }

  #sync(device: Device): Promise<void> {
    return device.write('log', () => {
      const covered = new Set(this.#unsynced);
      return () => {
        for (const change of this.#unsynced.filter((each) => covered.has(each))) {
          applyChange(this.#durable, change);
        }
        this.#unsynced = this.#unsynced.filter((each) => !covered.has(each));
      };
    });
  }
}

/** A descriptor. After it is closed, its number may stand for any other file. */
function descriptorOf(file: File, device: Device): { use(): File; read: File['read']; close(): void } {
  let isOpen = true;
  const use = (): File => {
    assert(isOpen, 'a file is used after it was closed');
    return file;
  };
  return {
    use,
    read: (offset, length) => {
      device.counts.reads++;
      return use().read(offset, length);
    },
    close: () => {
      use();
      isOpen = false;
    },
  };
}

function readable(file: File, device: Device): ReadableFile {
  const descriptor = descriptorOf(file, device);
  return {
    read: (offset, length) => device.read(() => descriptor.read(offset, length)),
    readSync: (offset, length) => descriptor.read(offset, length),
    close: () => descriptor.close(),
  };
}

function writable(file: File, device: Device, target: Target): WritableFile {
  const descriptor = descriptorOf(file, device);
  return {
    write: (bytes, position) =>
      device.write(target, () => {
        const write = { position, bytes: new Uint8Array(bytes) };
        device.counts.writes++;
        descriptor.use().begin(write);
        return () => {
          assert(Buffer.compare(bytes, write.bytes) === 0, 'bytes changed while they were written');
          file.persist(write);
        };
      }),
    readSync: (offset, length) => descriptor.read(offset, length),
    close: () => device.read(() => descriptor.close()),
  };
}
