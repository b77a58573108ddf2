/**
 * JavaScript drops surplus arguments, so a call such as `db.snapshot(options, work)` would succeed without ever running `work`. The
 * classes of the SDK list their methods here to refuse that.
 */
import { InvalidArgumentError } from './errors.ts';

type Method = (this: unknown, ...args: unknown[]) => unknown;

export interface Methods<T> {
  /** These return a promise, so they reject instead of throwing. */
  readonly awaited?: readonly (keyof T & string)[];
  readonly iterated?: readonly (keyof T & string)[];
  readonly plain?: readonly (keyof T & string)[];
}

const HINTS: Readonly<Record<keyof Methods<object>, string>> = {
  awaited: 'await the promise that it returns, and use the result',
  iterated: 'read its result with for await',
  plain: 'use the object that it returns',
};

/** Makes the methods fail if a function follows their declared parameters. */
export function refuseStrayFunctions<T extends object>(prototype: T, methods: Methods<T>): void {
  for (const kind of ['awaited', 'iterated', 'plain'] as const) {
    for (const name of methods[kind] ?? []) {
      const method = prototype[name] as Method;
      const { length } = method;
      const checked: Method = function (...args) {
        if (args.length <= length || typeof args.at(-1) !== 'function') {
          return method.apply(this, args);
        }
        const error = new InvalidArgumentError(`${name} takes no function as argument ${args.length}`, {
          hint: HINTS[kind],
        });
        if (kind === 'awaited') {
          return Promise.reject(error);
        }
        throw error;
      };
      Object.defineProperties(checked, { name: { value: name }, length: { value: length } });
      Object.defineProperty(prototype, name, { value: checked });
    }
  }
}
