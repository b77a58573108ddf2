/**
 * Base of every error that reaches a user, a client or another process. `code` is the same word on the wire, in logs,
 * in the docs and on the command line.
 */
import { brandClasses } from './brand.ts';

/** Whether a retry can help: never, after the client has refreshed its route, or after a pause. */
export type RetryKind = 'never' | 'route' | 'backoff';

/** Whether the failed call may have taken effect. With `unknown`, read the key before writing it again. */
export type Outcome = 'not-applied' | 'unknown';

export interface AppErrorOptions {
  readonly retry?: RetryKind;
  readonly outcome?: Outcome;
  readonly details?: Readonly<Record<string, unknown>>;
  /** What the user should do next, as a sentence or a command. */
  readonly hint?: string | undefined;
  readonly cause?: unknown;
}

export class AppError extends Error {
  /** A stable identifier of the kind of error. Branch on this, not on the message. */
  readonly code: string;
  readonly retry: RetryKind;
  readonly outcome: Outcome;
  /** Related numbers and names, such as `key`. */
  readonly details: Readonly<Record<string, unknown>>;
  /** What to do next. */
  readonly hint: string | undefined;

  constructor(code: string, message: string, options: AppErrorOptions = {}) {
    super(message, options.cause === undefined ? undefined : { cause: options.cause });
    this.name = code;
    this.code = code;
    this.retry = options.retry ?? 'never';
    this.outcome = options.outcome ?? 'not-applied';
    this.details = options.details ?? {};
    this.hint = options.hint;
  }

  /** Whether repeating the call can help. */
  get retryable(): boolean {
    return this.retry !== 'never';
  }
}

brandClasses({ AppError });
