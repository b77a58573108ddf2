/** An object store in memory. It uses no real I/O, so it also runs in the simulator. Hooks delay its calls or make them fail. */
import {
  type ObjectContent,
  type ObjectInfo,
  ObjectNotFoundError,
  type ObjectStore,
  readWhole,
  requireObjectName,
} from '../../src/objectstore/object-store.ts';

export interface StoreCall {
  readonly type: 'read' | 'create' | 'list' | 'remove';
  /** The name of the object, or the prefix of a listing. */
  readonly name: string;
}

type Hook = (call: StoreCall) => void | Promise<void>;

/** Small, so that readers meet the boundaries of parts. */
const PART_BYTES = 1000;

export class MemoryObjectStore implements ObjectStore {
  readonly objects: Map<string, Uint8Array>;
  objectBytesTarget: number = Infinity;
  /** Runs before a call takes effect. If it throws, the call fails and changes nothing. */
  before: Hook = () => {};
  /** Runs after a change has taken effect. If it throws, the caller sees a failure, as if the reply was lost. */
  after: Hook = () => {};

  constructor(objects: Iterable<readonly [string, Uint8Array]> = []) {
    this.objects = new Map(objects);
  }

  describe(name = ''): string {
    return `memory:${name}`;
  }

  async *read(name: string): AsyncGenerator<Uint8Array, void, undefined> {
    requireObjectName(name);
    await this.before({ type: 'read', name });
    const bytes = this.objects.get(name);
    if (bytes === undefined) {
      throw new ObjectNotFoundError(this.describe(name));
    }
    for (let offset = 0; offset < bytes.length; offset += PART_BYTES) {
      yield bytes.subarray(offset, offset + PART_BYTES);
    }
  }

  async create(name: string, content: ObjectContent): Promise<boolean> {
    requireObjectName(name);
    const bytes = (await readWhole(content, Infinity)) as Uint8Array;
    await this.before({ type: 'create', name });
    if (this.objects.has(name)) {
      return false;
    }
    this.objects.set(name, bytes);
    await this.after({ type: 'create', name });
    return true;
  }

  async *list(prefix: string): AsyncGenerator<ObjectInfo, void, undefined> {
    await this.before({ type: 'list', name: prefix });
    const names = [...this.objects.keys()].filter((name) => name.startsWith(prefix)).sort();
    yield* names.map((name) => ({ name, sizeBytes: this.objects.get(name)?.length }));
  }

  async remove(name: string): Promise<void> {
    requireObjectName(name);
    await this.before({ type: 'remove', name });
    this.objects.delete(name);
    await this.after({ type: 'remove', name });
  }
}
