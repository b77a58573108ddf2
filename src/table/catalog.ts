/**
 * The stored definitions and states of a table's indexes. Every write and query reads them in its transaction, so none can overlap a
 * change of them.
 *
 *   absent ─► building ─► ready ─► dropped
 *
 * Writers maintain every index that is building or ready, whether they declare it or not. Queries need it to be ready. A slot is never
 * used again after a drop, so its entries can be deleted outside a transaction.
 */
import { equalBytes, toLatin1 } from '../base/bytes.ts';
import { json } from '../client/kv/json-codec.ts';
import type { Braid } from '../client/kv/kv.ts';
import { prefix } from '../client/kv/ranges.ts';
import type { FormatName } from '../client/kv/schema.ts';
import { foreignCatalog, functionIndex, IndexNotReadyError } from './errors.ts';
import { IndexRule, loadFormats } from './fields.ts';
import type { AnyReader, AnyTransaction, Layout, TableCodecs } from './layout.ts';
import { CATALOG_KEY, CODECS_KEY, type IndexState, nameOf, statesIn } from './states.ts';

/** An index that writers maintain. */
export interface StoredIndex {
  readonly slot: string;
  readonly isReady: boolean;
  readonly rule: IndexRule;
  /** It is only for `tx.use`, because it may have the signal and timeout of another table object. */
  readonly view: Braid;
}

interface Parsed {
  readonly bytes: Uint8Array | undefined;
  readonly states: readonly IndexState[];
  readonly indexes: readonly StoredIndex[];
}

const STATES = json<readonly IndexState[]>();
const CODECS = json<TableCodecs>();

export async function readCodecs(reader: AnyReader, layout: Layout): Promise<TableCodecs | undefined> {
  const bytes = await reader.use(layout.root).get(CODECS_KEY);
  return bytes && CODECS.decode(bytes);
}

const stateOf = (slot: string, rule: IndexRule, state: IndexState['state']): IndexState => ({
  name: slot,
  state,
  shape: rule.shape,
  fields: rule.fields,
  unique: rule.isUnique,
  format: rule.format,
});

function parsed(layout: Layout, states: readonly IndexState[], bytes?: Uint8Array): Parsed {
  const indexes = states.flatMap(({ name: slot, state, fields, unique, format }) => {
    if (state === 'dropped' || fields === undefined) {
      return [];
    }
    const rule = new IndexRule(nameOf(slot), { fields, unique }, format as FormatName);
    return [{ slot, isReady: state === 'ready', rule, view: layout.entriesOf(slot) }];
  });
  return { bytes, states, indexes };
}

const ofNewTable = (layout: Layout): Parsed =>
  parsed(
    layout,
    Array.from(layout.declared.values(), (rule) => stateOf(rule.name, rule, 'ready')),
  );

/** A connection remembers the catalogs of this many tables. */
const LATEST_MAX = 2000;

const latestOf = ({ root }: Layout): [tables: Map<string, Parsed>, key: string] => {
  const { core, prefix: start } = root.internals;
  return [core.catalogs as Map<string, Parsed>, toLatin1(start)];
};

/** Returns the indexes that a table probably has. A call reads their entries ahead, and then checks them against the catalog. */
export function expectedIndexes(layout: Layout): readonly StoredIndex[] {
  const [tables, key] = latestOf(layout);
  return (tables.get(key) ?? ofNewTable(layout)).indexes;
}

/** Saves a transaction one request if it reads a record and then writes. A connection that only gets records never needs the catalog. */
export function readCatalogAhead(tx: AnyTransaction, layout: Layout): void {
  const [tables, key] = latestOf(layout);
  if (tables.has(key)) {
    tx.use(layout.root).readAhead(CATALOG_KEY);
  }
}

/** The catalog as one call has read and changed it. */
export class Catalog {
  readonly #layout: Layout;
  readonly #isStored: boolean;
  #parsed: Parsed;

  private constructor(layout: Layout, content: Parsed) {
    this.#layout = layout;
    this.#isStored = content.bytes !== undefined;
    this.#parsed = content;
  }

  /** The declared indexes of a new table are ready, because there is nothing to fill them with. */
  static async read(reader: AnyReader, layout: Layout): Promise<Catalog> {
    const root = reader.use(layout.root);
    const bytes = await root.get(CATALOG_KEY);
    if (bytes === undefined) {
      const first = (part: string): Promise<unknown[]> =>
        root.scan(prefix([part]), { limit: 1, keysOnly: true }).toArray();
      const isNew = (await Promise.all([first('index'), first('records')])).flat().length === 0;
      return new Catalog(layout, isNew ? ofNewTable(layout) : parsed(layout, []));
    }
    const [tables, key] = latestOf(layout);
    let latest = tables.get(key);
    if (latest === undefined || !equalBytes(latest.bytes as Uint8Array, bytes)) {
      const states = statesIn(bytes);
      if (states === undefined) {
        throw foreignCatalog();
      }
      await loadFormats(states);
      latest = parsed(layout, states, bytes);
      tables.set(key, latest);
      if (tables.size > LATEST_MAX) {
        tables.delete(tables.keys().next().value as string);
      }
    }
    return new Catalog(layout, latest);
  }

  get states(): readonly IndexState[] {
    return this.#parsed.states;
  }

  get indexes(): readonly StoredIndex[] {
    return this.#parsed.indexes;
  }

  /** The indexes that were stored with a key function. No writer can maintain them until they are adopted. */
  get functionIndexes(): string[] {
    return this.states.flatMap(({ name, state, fields }) => (state !== 'dropped' && !fields ? [name] : []));
  }

  find({ name, shape }: IndexRule): StoredIndex | undefined {
    return this.indexes.find(({ rule }) => rule.name === name && rule.shape === shape);
  }

  /** @throws IndexNotReadyError */
  ready(declared: IndexRule): StoredIndex {
    const index = this.find(declared);
    if (index?.isReady !== true) {
      const others = this.states.filter(({ name }) => nameOf(name) === declared.name);
      const isDropped = others.every(({ state }) => state === 'dropped');
      const state = index ? 'building' : others.length === 0 ? 'absent' : isDropped ? 'dropped' : 'changed';
      throw new IndexNotReadyError(declared.name, state);
    }
    return index;
  }

  /** Returns the indexes that a write must maintain. A write that only deletes cannot violate a unique index that is not ready. */
  maintained(storesRecords: boolean): readonly StoredIndex[] {
    const [name] = this.functionIndexes;
    if (name !== undefined) {
      throw this.#layout.declared.has(name) ? new IndexNotReadyError(name, 'changed') : functionIndex(name);
    }
    this.#layout.declared.forEach((rule) => storesRecords && rule.isUnique && this.ready(rule));
    return this.indexes;
  }

  /** Adds an index that is to be built, and returns its slot. It takes over the entries of an index with a key function. */
  add(rule: IndexRule): string {
    const versions = this.states.filter(({ name }) => nameOf(name) === rule.name).length;
    const isFirst = versions === 0 || this.functionIndexes.includes(rule.name);
    const slot = isFirst ? rule.name : `${rule.name}.${versions + 1}`;
    this.set(stateOf(slot, rule, 'building'));
    return slot;
  }

  finish({ slot, rule }: StoredIndex): void {
    this.set(stateOf(slot, rule, 'ready'));
  }

  set(state: IndexState): void {
    const at = this.states.findIndex(({ name }) => name === state.name);
    this.#parsed = parsed(this.#layout, at === -1 ? [...this.states, state] : this.states.with(at, state));
  }

  /** Buffers the changes, if any. Queries do not call it, so they need no right to write. */
  save(tx: AnyTransaction): void {
    if (this.#parsed.bytes === undefined) {
      tx.use(this.#layout.root).put(CATALOG_KEY, STATES.encode(this.states));
    }
    if (!this.#isStored) {
      saveCodecs(tx, this.#layout);
    }
  }
}

/** A program that treats the records as bytes knows nothing about their format. */
export function saveCodecs(tx: AnyTransaction, { root, codecs }: Layout): void {
  if (codecs.value !== 'other') {
    tx.use(root).put(CODECS_KEY, CODECS.encode(codecs));
  }
}
