/** Shows a checker what is read of an engine, in the moment of the call. */
import type { Engine } from '../../src/env/engine.ts';
import { dataKey } from '../../src/engine/index.ts';
import type { RaftStore } from '../../src/store/raft-store.ts';
import { textOf } from './invariants/observed.ts';

/**
 * What a frozen view shows is left out: it is what was there when the view was taken. So is `getSync`, by which entries are
 * executed.
 * @param sees gets the key, or the range with its end
 */
export function watchReads(engine: Engine, sees: (start: Uint8Array, end: Uint8Array | undefined) => void): void {
  const { get, getMany, scan } = engine;
  engine.get = (key, view) => {
    if (view === undefined) {
      sees(key, undefined);
    }
    return get.call(engine, key, view);
  };
  engine.getMany = (keys, view, admit) => {
    for (const key of view === undefined ? keys : []) {
      sees(key, undefined);
    }
    return getMany.call(engine, keys, view, admit);
  };
  engine.scan = (options) => {
    if (options.snapshot === undefined) {
      sees(options.range.start, options.range.end);
    }
    return scan.call(engine, options);
  };
}

/**
 * Reads of single keys go to the engine together, at the end of the event that allowed them. Each is to be judged by the
 * state of its region when it was allowed.
 * @returns whether a region that was not taken away has allowed a read of this stored key in the present event
 */
export function watchGrants(store: RaftStore, event: () => number): (key: Uint8Array) => boolean {
  const granted = new Map<string, number>();
  const read = store.read.bind(store);
  store.read = (request) =>
    read({
      ...request,
      respond: (outcome) => {
        if (outcome.type === 'ok' && outcome.region.maintenance?.mode !== 'unavailable') {
          for (const key of request.keys) {
            granted.set(textOf(dataKey(key)), event());
          }
        }
        request.respond(outcome);
      },
    });
  return (key) => granted.get(textOf(key)) === event();
}
