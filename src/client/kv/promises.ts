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

export function refuseNestedPromise(value: unknown): void {
  const found = findNested(value, isPromise);
  if (found !== undefined) {
    throw missingAwait(`value${found.path} is a promise`);
  }
}

/** Returns the first matching part of a value. It searches only what an encoder has visited, which therefore has no cycle. */
export function findNested(
  value: unknown,
  matches: (part: unknown) => boolean,
): { readonly path: string; readonly part: unknown } | undefined {
  if (matches(value)) {
    return { path: '', part: value };
  }
  if (typeof value !== 'object' || value === null || 'toJSON' in value || ArrayBuffer.isView(value)) {
    return undefined;
  }
  for (const name of Array.isArray(value) ? value.keys() : Object.keys(value)) {
    const found = findNested((value as Readonly<Record<string, unknown>>)[name], matches);
    if (found !== undefined) {
      return { ...found, path: typeof name === 'number' ? `[${name}]${found.path}` : `.${name}${found.path}` };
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
