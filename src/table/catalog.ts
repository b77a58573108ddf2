/**
 * The stored state of a table's indexes. Every write and query reads it in its transaction, so none can overlap a change of it.
 *
 *   absent ─► building ─► ready ─► dropped
 *
 * Writers maintain an index that is building or ready, and are refused if they cannot. Queries need it to be ready. The name of a
 * dropped index stays reserved, so that an old process can neither bring it back nor mistake a new index for its own.
 */
import { arrayKey } from '../client/kv/array-key.ts';
import { json } from '../client/kv/json-codec.ts';
import { all } from '../client/kv/ranges.ts';
import { entriesDiffer, IndexMismatchError, IndexNotReadyError } from './errors.ts';
import type { IndexLayout, Layout, AnyTransaction } from './layout.ts';
import { reconcileEntries, reconcileRecords } from './reconcile.ts';

export interface IndexState {
  readonly name: string;
  readonly state: 'building' | 'ready' | 'dropped';
  readonly shape: string;
  /** The checksums of the latest functions that have agreed with the entries. */
  readonly sources: readonly number[];
}

const CATALOG_KEY = arrayKey().encode(['catalog']);
const CODEC = json<readonly IndexState[]>();
const SOURCES_MAX = 8;
/** A function with a new source is compared with this many records and entries. */
const SAMPLE_SIZE = 32;

/** The catalog as one call has read and changed it. */
export class Catalog {
  readonly #tx: AnyTransaction;
  readonly #layout: Layout;
  #states: readonly IndexState[];
  #isChanged = false;

  private constructor(tx: AnyTransaction, layout: Layout, states: readonly IndexState[]) {
    this.#tx = tx;
    this.#layout = layout;
    this.#states = states;
  }

  /** The declared indexes of a new table are ready, because there is nothing to fill them with. */
  static async read(tx: AnyTransaction, layout: Layout): Promise<Catalog> {
    const root = tx.use(layout.root);
    const stored = await root.get(CATALOG_KEY);
    const catalog = new Catalog(tx, layout, stored === undefined ? [] : CODEC.decode(stored));
    if (stored === undefined) {
      const [first] = await root.scan(all(), { limit: 1, keysOnly: true }).toArray();
      catalog.#isChanged = true;
      for (const index of layout.indexes.values()) {
        if (first === undefined && !index.isManual) {
          catalog.add(index, 'ready');
        }
      }
    }
    return catalog;
  }

  stateOf(name: string): IndexState['state'] | 'absent' {
    return this.#find(name)?.state ?? 'absent';
  }

  add({ name, shape, source }: IndexLayout, state: IndexState['state']): void {
    this.#states = [...this.#states, { name, state, shape, sources: [source] }];
    this.#isChanged = true;
  }

  change(name: string, fields: Partial<IndexState>): void {
    this.#states = this.#states.map((stored) => (stored.name === name ? { ...stored, ...fields } : stored));
    this.#isChanged = true;
  }

  /** Buffers the changes, if any. Queries do not call it, so they need no right to write. */
  save(): void {
    if (this.#isChanged) {
      this.#tx.use(this.#layout.root).put(CATALOG_KEY, CODEC.encode(this.#states));
    }
  }

  /** Returns the indexes that a write must maintain. @throws IndexMismatchError if this program cannot maintain one */
  async maintained(): Promise<IndexLayout[]> {
    const indexes: IndexLayout[] = [];
    for (const { name } of this.#states.filter(({ state }) => state !== 'dropped')) {
      const index = this.#layout.indexes.get(name);
      if (index === undefined) {
        throw new IndexMismatchError(
          name,
          'is not declared by this program, so its writes would leave the index stale',
          `run a version that declares the index, or call dropIndex('${name}')`,
        );
      }
      await this.requireUsable(index, 'building');
      indexes.push(index);
    }
    return indexes;
  }

  /** @throws unless the index has at least this state, and the declared shape */
  requireState(index: IndexLayout, least: 'building' | 'ready'): IndexState {
    const stored = this.#find(index.name);
    if (stored === undefined || stored.state === 'dropped' || (stored.state === 'building' && least === 'ready')) {
      throw new IndexNotReadyError(index.name, (stored?.state ?? 'absent') as 'absent' | 'building' | 'dropped');
    }
    if (stored.shape !== index.shape) {
      throw new IndexMismatchError(
        index.name,
        `is stored as ${stored.shape}, but declared as ${index.shape}`,
        'keep the declaration of this index, and add the changed one under a new name',
      );
    }
    return stored;
  }

  /** Also tries a function with a new source on a sample. A bundler changes the source too, so that alone is no reason to refuse. */
  async requireUsable(index: IndexLayout, least: 'building' | 'ready'): Promise<void> {
    const { state, sources } = this.requireState(index, least);
    if (sources.includes(index.source)) {
      return;
    }
    const [tx, layout] = [this.#tx, this.#layout];
    const sample = async (view: Layout['records']): Promise<Uint8Array[]> =>
      (await tx.use(view).scan(all(), { limit: SAMPLE_SIZE, keysOnly: true }).toArray()).map(({ key }) => key);
    const problems = [
      ...(await reconcileEntries(tx, layout, index, await sample(index.view), false)),
      ...(state === 'ready' ? await reconcileRecords(tx, layout, index, await sample(layout.records), false) : []),
    ];
    if (problems.some(({ type }) => type !== 'expiry')) {
      throw entriesDiffer(index.name);
    }
    this.change(index.name, { sources: [index.source, ...sources].toSpliced(SOURCES_MAX) });
  }

  #find(name: string): IndexState | undefined {
    return this.#states.find((stored) => stored.name === name);
  }
}
