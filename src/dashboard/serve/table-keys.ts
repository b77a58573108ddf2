/** Recognizes the records and index entries of tables among keys. `table/layout.ts` describes their form. */
import { formatArrayKey } from '../../base/array-key-text.ts';
import { concatBytes, startsWith, toLatin1 } from '../../base/bytes.ts';
import { keyLabel, readableKey } from '../../base/readable-key.ts';
import { decodeTuple, encodeTuple } from '../../base/tuple-encoding.ts';
import { json } from '../../client/kv/json-codec.ts';
import { CATALOG_KEY, CODECS_KEY, statesIn } from '../../table/states.ts';
import type { TableCodecs } from '../../table/index.ts';
import { ownerPrefixes, RECORDS } from '../../table/locate.ts';

export interface TableKey {
  readonly label: string;
  readonly isMsgpack: boolean;
  /** Only an index entry has it. It returns the record that the entry's value names. */
  readonly recordOf?: (id: Uint8Array) => { readonly key: Uint8Array; readonly label: string };
}

const INDEX = encodeTuple(['index']);
/** It limits the reads for a key that repeats such elements. */
const PREFIXES_MAX = 4;

/** Returns a function that describes a key of a table. It reads the catalog of each table once. */
export function tableKeys(
  get: (key: Uint8Array) => Promise<Uint8Array | undefined>,
): (key: Uint8Array) => Promise<TableKey | undefined> {
  const read = async (prefix: Uint8Array) => {
    const catalog = await get(concatBytes(prefix, CATALOG_KEY));
    const states = catalog && statesIn(catalog);
    const codecs = states && (await get(concatBytes(prefix, CODECS_KEY)));
    return states && { states, codecs: codecs && json<TableCodecs>().decode(codecs) };
  };
  const tables = new Map<string, ReturnType<typeof read>>();
  return async (key) => {
    for (const prefix of ownerPrefixes(key).slice(0, PREFIXES_MAX)) {
      const part = [RECORDS, INDEX].find((one) => startsWith(key.subarray(prefix.length), one));
      // Without the right to read the catalog, the key is shown like any other.
      const reading = () => read(prefix).catch(() => undefined);
      const table = part && (await tables.getOrInsertComputed(toLatin1(prefix), reading));
      if (part === undefined || table === undefined) {
        continue;
      }
      const [{ states, codecs }, rest] = [table, key.subarray(prefix.length + part.length)];
      const idText = (id: Uint8Array): string => (codecs?.key === 'array' && formatArrayKey(id)) || readableKey(id);
      const recordOf = (id: Uint8Array) => ({
        key: concatBytes(prefix, RECORDS, id),
        label: `${keyLabel(prefix)} record ${idText(id)}`,
      });
      const isMsgpack = codecs?.value === 'msgpack';
      if (part === RECORDS) {
        return { label: recordOf(rest).label, isMsgpack };
      }
      const [slot, ...elements] = decodeTuple(rest) ?? [];
      const state = states.find(({ name }) => name === slot);
      if (state !== undefined) {
        const id =
          state.shape.startsWith('unique ') || !(elements.at(-1) instanceof Uint8Array) ? undefined : elements.pop();
        const target = id instanceof Uint8Array ? ` → ${idText(id)}` : '';
        const indexKey = formatArrayKey(encodeTuple(elements)) ?? '[]';
        return { label: `${keyLabel(prefix)} index ${state.name} ${indexKey}${target}`, isMsgpack, recordOf };
      }
    }
    return undefined;
  };
}
