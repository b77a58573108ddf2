/** Refuses a promise where data is expected. Without these checks, a missing `await` would store `{}`, `null` or "[object Promise]". */
import { InvalidArgumentError } from '../core/errors.ts';

const missingAwait = (problem: string): InvalidArgumentError =>
  new InvalidArgumentError(`${problem}: an await is missing`, {
    hint: 'await the promise and use its result; for an array of promises, use await Promise.all(...)',
  });

export const isPromise = (value: unknown): boolean =>
  typeof value === 'object' && value !== null && typeof (value as { readonly then?: unknown }).then === 'function';

export function refusePromise(value: unknown, what: string): void {
  if (isPromise(value)) {
    throw missingAwait(`${what} is a promise`);
  }
}

/** Searches what `JSON.stringify` has visited, which therefore has no cycle. */
export function refuseNestedPromise(value: unknown): void {
  const path = pathToPromise(value);
  if (path !== undefined) {
    throw missingAwait(`value${path} is a promise`);
  }
}

function pathToPromise(value: unknown): string | undefined {
  if (isPromise(value)) {
    return '';
  }
  if (typeof value !== 'object' || value === null || 'toJSON' in value) {
    return undefined;
  }
  for (const name of Array.isArray(value) ? value.keys() : Object.keys(value)) {
    const rest = pathToPromise((value as Readonly<Record<string, unknown>>)[name]);
    if (rest !== undefined) {
      return typeof name === 'number' ? `[${name}]${rest}` : `.${name}${rest}`;
    }
  }
  return undefined;
}

function refuseConversion(): never {
  throw missingAwait('the promise of a read was used as a number or a string');
}

/** Makes `read + 1` and `${read}` throw. Their results look like ordinary values, so no later check could find the mistake. */
export function unconvertible<T>(read: Promise<T>): Promise<T> {
  (read as { [Symbol.toPrimitive]?: () => never })[Symbol.toPrimitive] = refuseConversion;
  return read;
}
