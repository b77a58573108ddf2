/** The keys of one entry in a versioned region. The read-ahead, the execution and the write buffer share one object for each key. */
import { equalBytes, toLatin1 } from '../base/bytes.ts';
import { NO_ITEMS, withItem } from '../base/short-list.ts';
import type { KeyState } from '../codec/txn-records.ts';
import { dataKey, keyStateKey } from '../engine/keyspace.ts';

/** Up to this number of keys, a search of all is faster than a map. */
const LISTED_KEYS_MAX = 8;

export class CommandKey {
  readonly key: Uint8Array;
  /** The key in Latin-1, by which maps find it. */
  readonly text: string;
  /** It is undefined until the entry has read or written it. */
  state: KeyState | undefined;
  #dataKey: Uint8Array | undefined;
  #stateKey: Uint8Array | undefined;

  constructor(key: Uint8Array, text: string) {
    this.key = key;
    this.text = text;
  }

  get dataKey(): Uint8Array {
    return (this.#dataKey ??= dataKey(this.key));
  }

  get stateKey(): Uint8Array {
    return (this.#stateKey ??= keyStateKey(this.key));
  }
}

export class CommandKeys {
  #listed: readonly CommandKey[] = NO_ITEMS;
  #others: Map<string, CommandKey> | undefined;
  /** A command uses each key several times in a row. */
  #last: CommandKey | undefined;

  /** Returns the same object for all arrays with the same bytes. */
  of(key: Uint8Array): CommandKey {
    if (this.#last?.key !== key) {
      this.#last = this.#find(key);
    }
    return this.#last;
  }

  #find(key: Uint8Array): CommandKey {
    const listed = this.#listed;
    for (let i = 0; i < listed.length; i++) {
      const known = listed[i] as CommandKey;
      if (known.key === key || equalBytes(known.key, key)) {
        return known;
      }
    }
    const text = toLatin1(key);
    const found = this.#others?.get(text) ?? new CommandKey(key, text);
    if (listed.length < LISTED_KEYS_MAX) {
      this.#listed = withItem(listed, found);
    } else {
      (this.#others ??= new Map()).set(text, found);
    }
    return found;
  }
}
