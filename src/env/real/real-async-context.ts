/** The asynchronous context of a Node process. */
import { AsyncLocalStorage } from 'node:async_hooks';
import type { AsyncContext } from '../async-context.ts';

export function realAsyncContext<T>(): AsyncContext<T> {
  const storage = new AsyncLocalStorage<T>();
  return {
    run: (value, body) => storage.run(value, body),
    current: () => storage.getStore(),
  };
}
