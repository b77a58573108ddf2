/** What a table stores about itself. It is enough to read and write the table without its declaration. */
import { readCodecs } from './catalog.ts';
import type { IndexFields } from './definition.ts';
import type { AnyReader, Layout, TableCodecs } from './layout.ts';
import { CATALOG_KEY, nameOf, statesIn } from './states.ts';

export interface IndexDescription {
  readonly name: string;
  /** The element after `'index'` in the keys of its entries. The versions of a changed index have the same name and different slots. */
  readonly slot: string;
  readonly state: 'building' | 'ready';
  /** It is undefined for an index that was stored with a key function, until `migrate` adopts it. */
  readonly fields: IndexFields | undefined;
  readonly unique: boolean;
}

export interface TableDescription {
  /** It is undefined if the table was created by 0.15.0 and never migrated, or if its value codec is neither `json` nor `msgpack`. */
  readonly codecs: TableCodecs | undefined;
  /** The versions of one index are in the order of their creation. */
  readonly indexes: readonly IndexDescription[];
}

/** Returns undefined if the view has no table. */
export async function describe(reader: AnyReader, layout: Layout): Promise<TableDescription | undefined> {
  const [catalog, codecs] = await Promise.all([reader.use(layout.root).get(CATALOG_KEY), readCodecs(reader, layout)]);
  const indexes = (catalog && statesIn(catalog))?.flatMap(({ name: slot, state, shape, fields }) =>
    state === 'dropped' ? [] : [{ name: nameOf(slot), slot, state, fields, unique: shape.startsWith('unique ') }],
  );
  return indexes && { codecs, indexes };
}
