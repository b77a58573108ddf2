/**
 * Serves the transactional requests of one store, independent of any wire format; the file to read first.
 *
 * ```text
 * request ─► start versioning, if the region is plain ─┬─ command ─► the leader's queue and log (src/region/txn)
 *                                                      └─ read ────► the leader allows it ─► reads.ts
 *            a lock is in the way, and the caller waits ─► lock-waits.ts or pessimistic-waits.ts ─► again
 * ```
 */
import { FULL_RANGE, type KeyRange } from '../../base/key-range.ts';
import { NO_ITEMS, withItem } from '../../base/short-list.ts';
import {
  keysOfCommand,
  type PessimisticRollback,
  type Prewrite,
  type TxnCommand,
  type TxnFailure,
} from '../../codec/txn-command.ts';
import type {
  EntriesAt,
  EntryAt,
  GetAt,
  ScanAt,
  TxnCallOptions,
  TxnRequest,
  TxnResponse,
  Validate,
} from '../../codec/txn-request.ts';
import type { Region } from '../../meta/region.ts';
import { laterTs } from '../../meta/timestamp.ts';
import { type KeyError, LATEST_TS, type LockInfo } from '../../meta/txn.ts';
import {
  isFullyVersioned,
  isVersionedFor,
  segmentAt,
  segmentsIn,
  type Versioning,
  type VersionReader,
} from '../../meta/versioning.ts';
import type { RequestHeader } from '../../region/messages.ts';
import { serverIsBusy, staleCommand } from '../../region/refusal.ts';
import { aborted, DONE, failed, tooOld } from '../../region/txn/commands/command.ts';
import { commandProblem } from '../../region/txn/gate.ts';
import { byTransaction, DEADLINE_MARGIN_MS } from '../../region/txn/lock-waits.ts';
import type { MeteredEngine } from '../../storage/metered-engine.ts';
import { readErrorOf } from '../region-access.ts';
import { NotNowError } from '../stored-value.ts';
import { TIME_UNKNOWN } from '../../region/cluster-view.ts';
import { Collection, stateOf } from './collect.ts';
import { findLocks, resolvedTs, scanLocks } from './locks.ts';
import { whenPermitted } from './permit.ts';
import { PessimisticWaits, type WaitingLines } from './pessimistic-waits.ts';
import { getAt, type ReadInput, scanAt, validate } from './reads.ts';
import { stepVersioning } from './region-calls.ts';
import type { RegionRefusal, TxnAccessOptions, TxnBackend } from './txn-backend.ts';
import { runTimed, TimeLostError } from './expiry.ts';
import { ttlProblem } from '../../region/log/limits.ts';
import { MissingValueError } from './plain-reads.ts';
import { keepsOldValues } from '../../region/maintenance/room.ts';
import { noteUsedKeys } from './used-keys.ts';

const KEYS_PER_COMMAND = 256;

type Read = GetAt | ScanAt | Validate;

const withLockOf = (locks: readonly LockInfo[], error: KeyError | undefined): readonly LockInfo[] =>
  error?.type === 'locked' ? withItem(locks, error.lock) : locks;

const withLockOfEntry = (locks: readonly LockInfo[], { error }: EntryAt): readonly LockInfo[] =>
  withLockOf(locks, error);

export function locksIn(response: TxnResponse): readonly LockInfo[] {
  if (response.type === 'entries') {
    return response.entries.reduce(withLockOfEntry, NO_ITEMS);
  }
  return response.type === 'failed' ? response.errors.reduce(withLockOf, NO_ITEMS) : NO_ITEMS;
}

/** Returns the command for the keys that a transaction has locked, or undefined to leave them alone. */
type CommandFor = (startTs: bigint, keys: readonly Uint8Array[]) => TxnRequest | undefined;

function resolverOf({ transactions }: Extract<TxnRequest, { type: 'resolve-region' }>): CommandFor {
  const outcomes = new Map(transactions.map(({ startTs, commitTs }) => [startTs, commitTs]));
  return (startTs, keys) => {
    const commitTs = outcomes.get(startTs);
    return commitTs === undefined ? undefined : { type: 'resolve', startTs, commitTs, keys };
  };
}

const rollbackOf =
  (request: PessimisticRollback): CommandFor =>
  (startTs, keys) =>
    startTs === request.startTs ? { ...request, keys } : undefined;

/** Returns the refusal of a request whose keys cannot be read at its timestamp. */
function tooEarly(
  versioning: Versioning,
  ts: bigint,
  isStrict: boolean,
  keys: readonly Uint8Array[],
  ranges: readonly KeyRange[],
): TxnFailure | undefined {
  if (versioning.segments.every((segment) => segment.sinceTs <= ts)) {
    return undefined;
  }
  const sinceTs = [
    ...keys.map((key) => segmentAt(versioning, key)),
    ...ranges.flatMap((range) => segmentsIn(versioning, range)),
  ].reduce((latest, segment) => laterTs(latest, isStrict ? segment.sinceTs : (segment.floorTs ?? 0n)), 0n);
  return ts < sinceTs ? failed({ type: 'too-early', sinceTs }) : undefined;
}

const addEntryBytes = (sum: number, { key, found }: EntryAt): number => sum + key.length + (found?.value.length ?? 0);

const hasExpiry = ({ found }: EntryAt): boolean => found !== undefined && found.expireAtMs !== 0;

const isOptional = (request: TxnRequest): boolean => 'isOptional' in request && request.isOptional === true;

const readerOf = (request: TxnRequest): VersionReader | undefined =>
  request.type === 'versioning' ? request.reader : undefined;

/** A strict read notices if the versioning has ended, so the descriptor need not record it. */
const canServe = (versioning: Versioning | undefined, request: TxnRequest, isStrict: boolean = false): boolean =>
  isStrict && (request.type === 'get' || request.type === 'scan' || request.type === 'validate')
    ? isFullyVersioned(versioning)
    : isVersionedFor(versioning, readerOf(request));

export class TxnAccess implements TxnBackend {
  readonly #options: Omit<TxnAccessOptions, 'engine'>;
  readonly #lines: WaitingLines = new Map();

  constructor(options: Omit<TxnAccessOptions, 'engine'>) {
    this.#options = options;
  }

  async run<Request extends TxnRequest>(
    engine: MeteredEngine,
    header: RequestHeader,
    request: Request,
    options: TxnCallOptions = {},
  ): Promise<TxnResponse<Request> | RegionRefusal> {
    const { identity, clock, backend, cluster, enableTtl, keySizeMaxBytes, onDamage, onAnswer } = this.#options;
    const ofCall = { identity, engine, clock, backend, cluster, enableTtl, keySizeMaxBytes, onDamage };
    try {
      const response = await new TxnCall(ofCall, this.#lines).serve(header, request, options);
      noteUsedKeys(backend, header.regionId, request, options);
      onAnswer?.(request, response, options);
      if (request.type === 'prewrite') {
        this.#options.onPrewrite?.(header.regionId, options.reason ?? 'client');
      }
      return response as TxnResponse<Request>;
    } catch (failure) {
      return { type: 'refused', error: readErrorOf(this.#options, failure) };
    }
  }
}

/** Serves one request. */
class TxnCall {
  readonly #options: TxnAccessOptions;
  readonly #lines: WaitingLines;

  constructor(options: TxnAccessOptions, lines: WaitingLines) {
    this.#options = options;
    this.#lines = lines;
  }

  /** It may also throw before it returns a promise. */
  serve(asked: RequestHeader, request: TxnRequest, options: TxnCallOptions): Promise<TxnResponse> | TxnResponse {
    switch (request.type) {
      case 'collect':
        return new Collection(this.#options, asked).run(request);
      case 'scan-locks':
        return scanLocks(this.#options, asked, request);
      case 'resolved-ts':
        return resolvedTs(this.#options, asked, request);
      case 'resolve-region':
        return this.#forLockedKeys(asked, options, resolverOf(request));
      case 'pessimistic-rollback':
        if (request.keys.length === 0) {
          return this.#forLockedKeys(asked, options, rollbackOf(request));
        }
        break;
      case 'versioning':
        if (!request.enables) {
          return new Collection(this.#options, asked).endFor(request.reader?.id ?? 0n);
        }
        break;
      default:
    }
    const known = this.#options.backend.regionById(asked.regionId);
    if (isOptional(request) && known?.epoch.version === asked.epoch.version && !keepsOldValues(known)) {
      return failed({ type: 'too-early', sinceTs: LATEST_TS });
    }
    const isPlain =
      known?.epoch.version === asked.epoch.version && !canServe(known.versioning, request, options.isStrict);
    return (
      this.#refusalOf(request) ??
      (isPlain ? this.#startAndServe(asked, request, options, known) : this.#serveVersioned(asked, request, options))
    );
  }

  async #startAndServe(
    asked: RequestHeader,
    request: TxnRequest,
    options: TxnCallOptions,
    region: Region,
  ): Promise<TxnResponse> {
    const { epoch } = await stepVersioning(this.#options.backend, region, { type: 'start', reader: readerOf(request) });
    return this.#serveVersioned({ ...asked, epoch }, request, options);
  }

  #serveVersioned(header: RequestHeader, request: TxnRequest, options: TxnCallOptions): Promise<TxnResponse> {
    const { lockWaitMs = 0 } = options;
    if (lockWaitMs === 0 && request.type !== 'pessimistic-lock') {
      return this.#attempt(header, request, options, false);
    }
    const sinceMs = this.#options.clock.monoMs();
    const untilMs = Math.min(sinceMs + lockWaitMs, header.deadlineMonoMs - DEADLINE_MARGIN_MS);
    if (request.type === 'pessimistic-lock') {
      return new PessimisticWaits(this.#options, this.#lines).acquire(header, request, untilMs, options.tag);
    }
    return this.#attempt(header, request, options, false).then((response) =>
      locksIn(response).length === 0
        ? response
        : this.#retryAfterLocks(header, request, options, response, sinceMs, untilMs),
    );
  }

  async #retryAfterLocks(
    header: RequestHeader,
    request: TxnRequest,
    options: TxnCallOptions,
    first: TxnResponse,
    sinceMs: number,
    untilMs: number,
  ): Promise<TxnResponse> {
    const { backend, engine } = this.#options;
    for (let response = first; ; response = await this.#attempt(header, request, options, true)) {
      const locks = locksIn(response);
      if (locks.length === 0 || !(await backend.locks.wait(locks, sinceMs, untilMs))) {
        return response;
      }
      engine.keepOnly(0, 0);
    }
  }

  /** Refuses a request that must not make a region versioned. */
  #refusalOf(request: TxnRequest): TxnFailure | undefined {
    const { cluster, keySizeMaxBytes, enableTtl } = this.#options;
    const hasTtl = request.type === 'prewrite' && request.mutations.some(({ ttlMs }) => ttlMs !== 0);
    const problem =
      ttlProblem(hasTtl, enableTtl) ?? (isCommand(request) ? commandProblem(request, keySizeMaxBytes) : undefined);
    if (problem === undefined && hasTtl && cluster.nowMs() === undefined) {
      throw new NotNowError(serverIsBusy(TIME_UNKNOWN));
    }
    return problem === undefined ? undefined : aborted('invalid', problem);
  }

  #input(region: Region): ReadInput {
    return { engine: this.#options.engine, clocks: this.#options, region };
  }

  #attempt(
    header: RequestHeader,
    request: TxnRequest,
    options: TxnCallOptions,
    hasWaited: boolean,
  ): Promise<TxnResponse> {
    const { isStrict = false, commitBeforeMs } = options;
    const { backend } = this.#options;
    if (isCommand(request)) {
      return isStrict && request.type === 'prewrite'
        ? this.#strictPrewrite(header, request, commitBeforeMs)
        : runTimed(this.#options, header, request, commitBeforeMs);
    }
    if (request.type === 'get' || request.type === 'scan' || request.type === 'validate') {
      return this.#read(header, request, isStrict, hasWaited);
    }
    return whenPermitted(backend, { header, keys: [], isTransactional: true }, (region) =>
      canServe(region.versioning, request)
        ? Promise.resolve(stateOf(region))
        : Promise.reject(new NotNowError(staleCommand())),
    );
  }

  /** The store's copy of a descriptor lags behind the answer to a change of versioning, so only one of the request's epoch may decide. */
  #strictPrewrite(header: RequestHeader, request: Prewrite, commitBeforeMs: number | undefined): Promise<TxnResponse> {
    const { backend } = this.#options;
    const known = backend.regionById(header.regionId);
    return known?.epoch.version === header.epoch.version
      ? this.#prewriteIn(known, header, request, commitBeforeMs)
      : whenPermitted(backend, { header, keys: [] }, (region) => Promise.resolve(region)).then((region) =>
          this.#prewriteIn(region, header, request, commitBeforeMs),
        );
  }

  #prewriteIn(
    { versioning }: Region,
    header: RequestHeader,
    request: Prewrite,
    commitBeforeMs: number | undefined,
  ): Promise<TxnResponse> {
    const { startTs, readRanges = NO_ITEMS } = request;
    const early = versioning && tooEarly(versioning, startTs, true, keysOfCommand(request), readRanges);
    return early === undefined ? runTimed(this.#options, header, request, commitBeforeMs) : Promise.resolve(early);
  }

  /** @param hasWaited whatever was queued since the first attempt gets a later timestamp, so the read need not wait for it */
  #read(header: RequestHeader, request: Read, isStrict: boolean, hasWaited: boolean): Promise<TxnResponse> {
    const keys = request.type === 'scan' ? NO_ITEMS : request.keys;
    const ranges = request.type === 'get' ? NO_ITEMS : request.type === 'scan' ? [request.range] : request.ranges;
    const ts = request.type === 'validate' ? (request.readTs ?? request.startTs) : request.ts;
    const permit = { header, keys, isPointRead: ranges.length === 0, isTransactional: !isOptional(request), hasWaited };
    return whenPermitted<TxnResponse>(this.#options.backend, permit, async (region) => {
      const { versioning } = region;
      if (versioning === undefined || !canServe(versioning, request, isStrict)) {
        throw new NotNowError(staleCommand());
      }
      const early = tooEarly(versioning, ts, isStrict, keys, ranges);
      if (ts < versioning.safePoint || early !== undefined) {
        return ts < versioning.safePoint ? tooOld(ts, versioning.safePoint) : (early as TxnFailure);
      }
      const input = this.#input(region);
      if (request.type === 'validate') {
        return validate(input, request);
      }
      try {
        const response = await (request.type === 'get' ? getAt(input, request) : scanAt(input, request));
        return response.type === 'entries' ? this.#finishRead(region, request, response) : response;
      } catch (error) {
        return this.#afterFailedRead(header, ts, error);
      }
    });
  }

  /** Adds a read to the statistics of its region, and returns its answer. */
  #finishRead({ id }: Region, request: GetAt | ScanAt, response: EntriesAt): EntriesAt {
    const { backend } = this.#options;
    const bytes = response.entries.reduce(addEntryBytes, 0);
    if (request.type === 'get') {
      backend.noteBytesRead?.(id, bytes, request.keys);
    } else {
      backend.noteScanned?.(id, response.entries, bytes);
    }
    return response.entries.some(hasExpiry) ? { ...response, checksCommitTime: true } : response;
  }

  /** If the region is still here and has not collected a missing value, then no reader had claimed it when it was replaced. */
  #afterFailedRead(header: RequestHeader, ts: bigint, error: unknown): Promise<TxnFailure> {
    if (error instanceof TimeLostError) {
      return Promise.resolve(aborted('too-old', error.message));
    }
    if (!(error instanceof MissingValueError)) {
      throw error;
    }
    return whenPermitted(this.#options.backend, { header, keys: [], hasWaited: true }, ({ versioning }) =>
      versioning === undefined || ts < versioning.safePoint
        ? Promise.reject(error)
        : Promise.resolve(failed({ type: 'too-early', sinceTs: error.readableTs })),
    );
  }

  /** Sends a command for the keys that each transaction has locked in the region, unless `commandFor` returns none. */
  async #forLockedKeys(
    header: RequestHeader,
    { mayWrite = () => true }: TxnCallOptions,
    commandFor: CommandFor,
  ): Promise<TxnResponse> {
    const locks = await findLocks(this.#options, header, { range: FULL_RANGE, maxTs: LATEST_TS, limit: 0 });
    for (const group of byTransaction(locks.filter(({ key }) => mayWrite(key)))) {
      for (let at = 0; at < group.length; at += KEYS_PER_COMMAND) {
        const keys = group.slice(at, at + KEYS_PER_COMMAND).map(({ key }) => key);
        await this.#options.engine.nextTurn();
        const command = commandFor((group[0] as LockInfo).startTs, keys);
        const result = command === undefined ? DONE : await this.serve(header, command, {});
        if (result.type === 'failed') {
          return result;
        }
      }
    }
    return DONE;
  }
}

const NOT_COMMANDS: ReadonlySet<TxnRequest['type']> = new Set([
  'get',
  'scan',
  'validate',
  'scan-locks',
  'resolved-ts',
  'resolve-region',
  'versioning',
  'collect',
]);

const isCommand = (request: TxnRequest): request is Extract<TxnRequest, TxnCommand> => !NOT_COMMANDS.has(request.type);
