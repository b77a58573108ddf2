/**
 * The errors of the SDK. `code` is stable, and is the same in logs, in the documentation and on the command line. `outcome` tells
 * whether a write may have taken effect. `hint` says what to do next. Every message names the operation that failed.
 */
import { AppError, type AppErrorOptions } from '../../base/app-error.ts';
import { brandClasses } from '../../base/brand.ts';
import { TlsFailure, type TlsProblem } from '../../rpc/tls-failure.ts';
import {
  type MaintenanceCode,
  type RegionError,
  type RegionErrorType,
  formatRegionError,
} from '../../codec/region-error.ts';
import { isDenial } from '../../rpc/roles.ts';

/** The phase that a call was in when its deadline passed. */
export type CallPhase = 'connecting' | 'routing' | 'queued' | 'in-flight' | 'backoff';

/**
 * The base class of all errors that the SDK throws.
 * @example
 * const error = await db.put('', 'no key').catch((thrown: unknown) => thrown);
 * if (error instanceof BraidError) {
 *   console.log(error.code, error.outcome); // → InvalidArgument not-applied
 * }
 */
export class BraidError extends AppError {
  constructor(code: string, message: string, options: AppErrorOptions = {}) {
    // A call that may have taken effect must not be retried: the caller has to check its result first.
    super(code, message, options.outcome === 'unknown' ? { ...options, retry: 'never' } : options);
  }
}

/** The deadline passed. `outcome` is `unknown` only for a write that had already been sent to a store. */
export class DeadlineExceededError extends BraidError {
  declare readonly code: 'DeadlineExceeded';

  constructor(message: string, options: AppErrorOptions = {}) {
    super('DeadlineExceeded', message, { retry: 'backoff', ...options });
  }
}

/** Too many stores of the region had a full disk until the deadline passed. The write was not applied. Reads and deletes still work. */
export class DiskFullError extends BraidError {
  declare readonly code: 'DiskFull';

  constructor(message: string, options: AppErrorOptions = {}) {
    const hint = 'delete data, enlarge the disks or add stores; writes resume automatically';
    super('DiskFull', message, { retry: 'backoff', outcome: 'not-applied', hint, ...options });
  }
}

/** A write was sent, but its outcome is unknown: the connection broke, or the cluster itself could not determine the outcome. */
export class UndeterminedResultError extends BraidError {
  declare readonly code: 'UndeterminedResult';

  constructor(message: string, options: AppErrorOptions = {}) {
    super('UndeterminedResult', message, {
      hint: 'the write may or may not have been applied: read the key before you write again',
      ...options,
      outcome: 'unknown',
      retry: 'never',
    });
  }
}

/** No endpoint could be reached; `details.tried` lists every endpoint with its failure. */
export class UnavailableError extends BraidError {
  declare readonly code: 'Unavailable';

  constructor(message: string, options: AppErrorOptions = {}) {
    super('Unavailable', message, { retry: 'backoff', ...options });
  }
}

/** A key and its value together, or an atomic batch, exceed the maximum size of one Raft entry. */
export class EntryTooLargeError extends BraidError {
  declare readonly code: 'EntryTooLarge';

  constructor(message: string, options: AppErrorOptions = {}) {
    super('EntryTooLarge', message, {
      hint: 'split large values across several keys, or put fewer operations in one batch',
      ...options,
    });
  }
}

/** A transaction had a conflict in each of its `attemptsMax` attempts. Nothing was written. `details.key` names the last contested key. */
export class ConflictError extends BraidError {
  declare readonly code: 'Conflict';

  constructor(message: string, options: AppErrorOptions = {}) {
    super('Conflict', message, { retry: 'backoff', ...options });
  }
}

/** A lock, a leadership or a lease has ended. It is the reason of its signal, and the error of a write that depended on it. */
export class LeaseLostError extends BraidError {
  declare readonly code: 'LeaseLost';

  constructor(message: string, options: AppErrorOptions = {}) {
    super('LeaseLost', message, { hint: 'stop the work that depends on it, and acquire it again', ...options });
  }
}

/** A transaction would write more than 64 MiB of keys and values, or more than 250,000 keys. Nothing was sent. */
export class TransactionTooLargeError extends BraidError {
  declare readonly code: 'TransactionTooLarge';

  constructor(message: string, options: AppErrorOptions = {}) {
    super('TransactionTooLarge', message, { hint: 'divide the work into several transactions', ...options });
  }
}

/** A transaction or snapshot is older than the history that the cluster keeps. Nothing was written. */
export class TooOldError extends BraidError {
  declare readonly code: 'TooOld';

  constructor(message: string, options: AppErrorOptions = {}) {
    super('TooOld', message, {
      hint: "keep transactions shorter than PD's setting transactions.history, and use db.snapshot() for long reads",
      ...options,
    });
  }
}

export class InvalidArgumentError extends BraidError {
  declare readonly code: 'InvalidArgument';

  constructor(message: string, options: AppErrorOptions = {}) {
    super('InvalidArgument', message, options);
  }
}

export const emptyKey = (): InvalidArgumentError =>
  new InvalidArgumentError('the key is empty', { hint: 'a key must have at least one byte' });

/** The client already has the maximum number of unanswered calls, which the `queueMax` option sets. */
export class QueueFullError extends BraidError {
  declare readonly code: 'QueueFull';

  constructor(message: string, options: AppErrorOptions = {}) {
    super('QueueFull', message, {
      retry: 'backoff',
      hint: 'wait for earlier calls to finish, or raise the queueMax option',
      ...options,
    });
  }
}

export class ClientClosedError extends BraidError {
  declare readonly code: 'ClientClosed';

  constructor(message: string, options: AppErrorOptions = {}) {
    super('ClientClosed', message, options);
  }
}

/** The caller's signal aborted the call. `cause` is the signal's reason. */
export class AbortError extends BraidError {
  declare readonly code: 'Aborted';

  constructor(message: string, options: AppErrorOptions = {}) {
    super('Aborted', message, options);
  }
}

export const REBUILD_PD_HINT = 'if PD lost its data directory, rebuild it with "braid pd recover --from-stores"';
export const REPLACED_CLUSTER_HINT: string = `if the cluster was replaced, connect again; ${REBUILD_PD_HINT}`;

/** The endpoints belong to different clusters, or to a cluster other than the one that the client first connected to. */
export class ClusterMismatchError extends BraidError {
  declare readonly code: 'ClusterMismatch';

  constructor(message: string, options: AppErrorOptions = {}) {
    super('ClusterMismatch', message, {
      hint: 'list the endpoints of a single cluster in the pd option',
      ...options,
    });
  }
}

/**
 * The connection failed because of TLS: a certificate is unusable, one side rejects the other's certificate, or only one side uses
 * TLS. `reason` is a stable identifier of the problem. Retrying does not help.
 */
export class TlsError extends BraidError {
  declare readonly code: 'Tls';
  readonly reason: TlsProblem;

  constructor(reason: TlsProblem, message: string, options: AppErrorOptions = {}) {
    super('Tls', message, { details: { reason }, ...options });
    this.reason = reason;
  }
}

/**
 * Returns an error that waiting does not fix: all servers of a group failed with one, or a majority refused the client's certificate.
 * The second rule ends the calls of a revoked client while a server is down.
 */
export function lastingTlsError(errors: readonly (TlsError | undefined)[]): TlsError | undefined {
  const refusals = errors.filter((error) => error?.reason === 'certificate-refused');
  return 2 * refusals.length > errors.length ? refusals[0] : errors.includes(undefined) ? undefined : errors[0];
}

/** Returns the `TlsError` for a transport error that a TLS failure caused, or undefined for any other error. */
export function tlsErrorOf(error: unknown): TlsError | undefined {
  const failure = error instanceof TlsFailure ? error : error instanceof Error ? error.cause : undefined;
  return failure instanceof TlsFailure
    ? new TlsError(failure.reason, failure.message, { cause: error, hint: failure.hint })
    : undefined;
}

/** A server refused a command for a permanent reason. Retrying does not help. */
export class ServerRefusedError extends BraidError {
  declare readonly code: 'ServerRefused';

  constructor(message: string, options: AppErrorOptions = {}) {
    super('ServerRefused', message, options);
  }
}

/** The role of the client's certificate, or the rights of its user, do not allow the request. That request changed nothing. */
export class PermissionDeniedError extends BraidError {
  declare readonly code: 'PermissionDenied';

  constructor(message: string, options: AppErrorOptions = {}) {
    super('PermissionDenied', message, {
      hint: message.includes(' has no right to ')
        ? 'stay within the prefixes of the user, or extend them with "braid ctl user grant"'
        : 'use a certificate with that role; "braid cert create NAME --role ROLE" creates one',
      ...options,
    });
  }
}

/**
 * Creates the error for a permanent refusal.
 * @param said the server's message
 */
export const serverRefusal = (what: string, said: string, options: AppErrorOptions = {}): BraidError =>
  new (isDenial(said) ? PermissionDeniedError : ServerRefusedError)(`${what}: ${said}`, options);

/** A server runs a version that is too old for this client, or for this call. */
export class UnsupportedError extends BraidError {
  declare readonly code: 'Unsupported';

  constructor(message: string, options: AppErrorOptions = {}) {
    super('Unsupported', message, {
      hint: 'upgrade every PD member and store, and use the SDK and commands of their version until then',
      ...options,
    });
  }
}

/** The maintenance states in which a region refuses calls. */
export type RefusingMode = 'draining' | 'paused' | 'unavailable' | 'error';

export const REFUSING_MODES: Readonly<Record<MaintenanceCode, RefusingMode>> = {
  MaintenanceDraining: 'draining',
  MaintenancePaused: 'paused',
  MaintenanceUnavailable: 'unavailable',
  StorageError: 'error',
};

/**
 * The region that holds the keys is in a maintenance state that does not accept the call. Retrying does not help until that state
 * ends. `code` names the state. `MaintenanceDraining` means that a value was to be stored while the region is being emptied. With
 * `onPaused: 'fail'`, the code can also be `MaintenancePaused` or `MaintenanceUnavailable`; these two are `retryable`.
 */
export class MaintenanceError extends BraidError {
  declare readonly code: MaintenanceCode;
  readonly mode: RefusingMode;

  constructor(code: MaintenanceCode, message: string, options: AppErrorOptions = {}) {
    super(code, message, {
      hint: '"braid ctl maintenance status" shows who started the maintenance, why, and when it ends',
      retry: code === 'MaintenanceDraining' ? 'never' : 'backoff',
      ...options,
    });
    this.mode = REFUSING_MODES[code];
  }
}

/** A watch asked for changes that are no longer retained. It has missed some changes, and it is not possible to tell which. */
export class GapError extends BraidError {
  declare readonly code: 'Gap';

  constructor(message: string, options: AppErrorOptions = {}) {
    super('Gap', message, options);
  }
}

/** The view's codec cannot decode the stored bytes. */
export class CodecError extends BraidError {
  declare readonly code: 'Codec';

  constructor(message: string, options: AppErrorOptions = {}) {
    super('Codec', message, { hint: 'the data was written with another codec', ...options });
  }
}

/** PD refused an administrative request, and nothing was changed. `reason` is a stable identifier of the cause. */
export class RefusedError extends BraidError {
  declare readonly code: 'Refused';
  readonly reason: string;

  constructor(reason: string, message: string, options: AppErrorOptions = {}) {
    super('Refused', message, options);
    this.reason = reason;
  }
}

/** Converts a refusal in a PD response into an error. */
export const refusedError = (refusal: {
  readonly code: string;
  readonly message: string;
  readonly hint: string;
  readonly details: ReadonlyMap<string, string>;
}): RefusedError =>
  new RefusedError(refusal.code, refusal.message, {
    ...(refusal.hint === '' ? {} : { hint: refusal.hint }),
    details: { ...Object.fromEntries(refusal.details), reason: refusal.code },
  });

/** An operator ended without success. `details` contains its status, reason and ids. */
export class OperatorFailedError extends BraidError {
  declare readonly code: 'OperatorFailed';

  constructor(message: string, options: AppErrorOptions = {}) {
    super('OperatorFailed', message, options);
  }
}

/** The codes of region errors, which appear in the `cause` of an error. */
export type RegionErrorCode =
  | 'NotLeader'
  | 'RegionNotFound'
  | 'KeyNotInRegion'
  | 'EpochNotMatch'
  | 'ServerIsBusy'
  | 'StaleCommand'
  | 'StoreNotMatch'
  | 'EntryTooLarge'
  | 'ReadIndexNotReady'
  | 'RegionMerging'
  | 'RegionNotInitialized'
  | 'DiskFull'
  | 'RecoveryInProgress'
  | 'MismatchPeerId'
  | 'UndeterminedResult'
  | 'RegionBusy'
  | MaintenanceCode;

const REGION_ERROR_CODES: Readonly<Record<Exclude<RegionErrorType, 'maintenance'>, RegionErrorCode>> = {
  'not-leader': 'NotLeader',
  'region-not-found': 'RegionNotFound',
  'key-not-in-region': 'KeyNotInRegion',
  'epoch-not-match': 'EpochNotMatch',
  'server-is-busy': 'ServerIsBusy',
  'stale-command': 'StaleCommand',
  'store-not-match': 'StoreNotMatch',
  'raft-entry-too-large': 'EntryTooLarge',
  'read-index-not-ready': 'ReadIndexNotReady',
  'proposal-in-merging-mode': 'RegionMerging',
  'region-not-initialized': 'RegionNotInitialized',
  'disk-full': 'DiskFull',
  'recovery-in-progress': 'RecoveryInProgress',
  'mismatch-peer-id': 'MismatchPeerId',
  'undetermined-result': 'UndeterminedResult',
  message: 'RegionBusy',
};

export const regionErrorCode = (error: RegionError): RegionErrorCode =>
  error.type === 'maintenance' ? error.code : REGION_ERROR_CODES[error.type];

/** A store refused one attempt of a call. This error appears only as the `cause` of the error that ended the call. */
export class RegionRefusalError extends BraidError {
  declare readonly code: RegionErrorCode;
  readonly regionError: RegionError;

  constructor(error: RegionError, where: string) {
    super(regionErrorCode(error), `${where}: ${formatRegionError(error)}`, {
      retry: 'route',
      outcome: error.type === 'undetermined-result' ? 'unknown' : 'not-applied',
    });
    this.regionError = error;
  }
}

/** Describes an error in one line, for messages that list several failures. */
export function briefOf(error: unknown): string {
  if (error instanceof Error) {
    const code = error instanceof AppError ? `${error.code}: ` : '';
    return `${code}${error.message}`;
  }
  return String(error);
}

/**
 * Creates an error without a stack trace. Use it for errors that occur by the thousand under overload, whose stack would show only
 * the event loop.
 */
export function withoutStack<T extends Error>(make: () => T): T {
  const limit = Error.stackTraceLimit;
  // An assignment would throw if the built-ins are frozen, whereas `Reflect.set` does not.
  Reflect.set(Error, 'stackTraceLimit', 0);
  try {
    return make();
  } finally {
    Reflect.set(Error, 'stackTraceLimit', limit);
  }
}

brandClasses({
  BraidError,
  DeadlineExceededError,
  DiskFullError,
  UndeterminedResultError,
  UnavailableError,
  EntryTooLargeError,
  ConflictError,
  LeaseLostError,
  TransactionTooLargeError,
  TooOldError,
  InvalidArgumentError,
  QueueFullError,
  ClientClosedError,
  AbortError,
  ClusterMismatchError,
  TlsError,
  ServerRefusedError,
  PermissionDeniedError,
  UnsupportedError,
  MaintenanceError,
  GapError,
  CodecError,
  RefusedError,
  OperatorFailedError,
  RegionRefusalError,
});
