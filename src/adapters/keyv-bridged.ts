/**
 * The entries that Keyv 6 stored through braid 0.9.0 and 0.10.0. Keyv wrapped that adapter in its own bridge, which passed no
 * namespace and wrote `NAMESPACE::` in front of each key. Such an entry stays valid until its key is written or deleted.
 */
import { PermissionDeniedError } from '../client/core/errors.ts';
import type { Braid } from '../client/kv/kv.ts';
import { all } from '../client/kv/ranges.ts';

export class BridgedEntries {
  readonly #views = new Map<string, Promise<Braid | undefined>>();

  /** Returns the view of a namespace's entries, or undefined if it has none. Only the first call asks the cluster. */
  of(adapterView: Braid, namespace: string): Promise<Braid | undefined> {
    return this.#views.getOrInsertComputed(namespace, () => this.#find(adapterView.sub(`/${namespace}::`), namespace));
  }

  async #find(view: Braid, namespace: string): Promise<Braid | undefined> {
    try {
      return (await view.page(all(), { limit: 1, keysOnly: true })).entries.length > 0 ? view : undefined;
    } catch (error) {
      // A user may have rights only to the present keys of its namespace.
      if (error instanceof PermissionDeniedError) {
        return undefined;
      }
      this.#views.delete(namespace);
      throw error;
    }
  }
}
