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

function refuseConversion(): never {
  throw missingAwait('the promise of a read was used as a number or a string');
}

/** Makes `read + 1` and `${read}` throw. Their results look like ordinary values, so no later check could find the mistake. */
export function unconvertible<T>(read: Promise<T>): Promise<T> {
  (read as { [Symbol.toPrimitive]?: () => never })[Symbol.toPrimitive] = refuseConversion;
  return read;
}
