/**
 * Adds the application's frames to the stack of an error. A timeout or a refusal is created in a timer or a socket callback, whose stack
 * has none of them. While V8 runs a promise's handler, it can list the async functions that await the result, so a call that
 * succeeds captures nothing. V8 follows only promises that have a single handler.
 */
import { AppError } from '../../base/app-error.ts';

/** Several calls can fail with the same error, and each would add its frames. */
const STACK_CHARS_MAX = 4_096;

/** Call it in the rejection handler, or in the `catch` block, that is closest to the application. Returns `error`. */
export function withCaller<E>(error: E): E {
  if (error instanceof AppError && typeof error.stack === 'string' && error.stack.length < STACK_CHARS_MAX) {
    const known = error.stack;
    const here = new Error('caller');
    Error.captureStackTrace(here, withCaller);
    const frames = String(here.stack)
      .split('\n')
      .filter(
        (line) => line.startsWith('    at ') && !/\(node:|at rethrowWithCaller /.test(line) && !known.includes(line),
      );
    Reflect.set(error, 'stack', [known, ...frames].join('\n'));
  }
  return error;
}

/** A rejection handler. */
export function rethrowWithCaller(error: unknown): never {
  throw withCaller(error);
}

/** Returns a promise for the application that names its caller if it rejects, and that may be left unawaited. */
export function forCaller<T>(promise: Promise<T>): Promise<T> {
  const result: Promise<T> = promise.catch((error: unknown) => {
    // The second handler is added last, because it hides the caller.
    withCaller(error);
    result.catch(() => {});
    throw error;
  });
  return result;
}
