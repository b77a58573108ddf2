/** Turns what stores say about a transaction into the SDK's errors, and corrects the outcome that an error states. */
import type { Outcome } from '../../base/app-error.ts';
import type { KeyError } from '../../meta/txn.ts';
import {
  AbortError,
  BraidError,
  briefOf,
  ClientClosedError,
  DeadlineExceededError,
  ServerRefusedError,
  TooOldError,
  UndeterminedResultError,
  UnsupportedError,
} from '../core/errors.ts';

/**
 * A region kept no old values at the timestamp of a read. A transaction then begins again. The error passes through the
 * application's function, and catching it there does not prevent the restart.
 */
export class TooEarlyError extends BraidError {
  constructor() {
    super(
      'TransactionRestart',
      'the transaction begins again, because one of its regions kept no old values when it began',
    );
  }
}

/** Returns the error for an answer that neither waiting nor a retry at the same timestamp can change. */
export function errorOf(error: KeyError): BraidError {
  if (error.type === 'too-early') {
    return new TooEarlyError();
  }
  if (error.type !== 'abort') {
    return new ServerRefusedError(`the store gave a transaction the unexpected answer "${error.type}"`);
  }
  switch (error.code) {
    case 'too-old':
      return new TooOldError(
        `the transaction or snapshot is older than the history that the cluster keeps: ${error.message}`,
      );
    case 'unsupported':
      return new UnsupportedError(error.message, { hint: 'upgrade all stores and PD members' });
    default:
      return new ServerRefusedError(`the store refused the transaction: ${error.message}`);
  }
}

export const isUnknown = (error: unknown): boolean => error instanceof BraidError && error.outcome === 'unknown';

const HINTS: Readonly<Record<Outcome, string>> = {
  'not-applied': 'nothing was written, so the transaction can be run again',
  unknown: 'either all of the writes were applied or none: read one of the keys before you run the transaction again',
};

/** A failed call states the outcome of its own command. The caller needs that of the whole transaction. */
export function withOutcome(error: unknown, outcome: Outcome): unknown {
  if (outcome === 'not-applied' && !isUnknown(error)) {
    return error;
  }
  const options = {
    cause: error,
    outcome,
    hint: HINTS[outcome],
    details: error instanceof BraidError ? error.details : {},
  };
  for (const Kind of [DeadlineExceededError, AbortError, ClientClosedError]) {
    if (error instanceof Kind) {
      return new Kind(error.message, options);
    }
  }
  return outcome === 'unknown'
    ? new UndeterminedResultError(
        `the commit was sent, but its outcome could not be determined: ${briefOf(error)}`,
        options,
      )
    : new BraidError('Internal', briefOf(error), options);
}
