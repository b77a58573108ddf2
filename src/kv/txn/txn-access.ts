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
import {
  isPessimistic,
  keysOfCommand,
  type Prewrite,
  type TxnCommand,
  type TxnFailure,
} from '../../codec/txn-command.ts';
import type { GetAt, ScanAt, TxnCallOptions, TxnRequest, TxnResponse, Validate } from '../../codec/txn-request.ts';
import {
  COMMIT_TS_LEVEL,
  PESSIMISTIC_LEVEL,
  TIMELINE_LEVEL,
  TRANSACTION_LEVEL,
  versionOfLevel,
} from '../../meta/feature-level.ts';
import type { Region } from '../../meta/region.ts';
import { laterTs } from '../../meta/timestamp.ts';
import { LATEST_TS, type LockInfo } from '../../meta/txn.ts';
import {
  isFullyVersioned,
  isVersionedFor,
  sinceTsAt,
  sinceTsOf,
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
import { NotNowError, TIME_UNKNOWN } from '../stored-value.ts';
import { Collection, RegionsWithOutcomes, stateOf } from './collect.ts';
import { findLocks, resolvedTs, scanLocks } from './locks.ts';
import { whenPermitted } from './permit.ts';
import { PessimisticWaits, type WaitingLines } from './pessimistic-waits.ts';
import { getAt, type ReadInput, scanAt, validate } from './reads.ts';
import { stepVersioning } from './region-calls.ts';
import type { RegionRefusal, TxnAccessOptions, TxnBackend } from './txn-backend.ts';
import { runTimed } from './expiry.ts';
import { ttlProblem } from '../../region/log/limits.ts';
import { MissingValueError } from './plain-reads.ts';

const KEYS_PER_COMMAND = 256;

type Read = GetAt | ScanAt | Validate;

export function locksIn(response: TxnResponse): readonly LockInfo[] {
  const locks: LockInfo[] = [];
  if (response.type === 'entries') {
    response.entries.forEach(({ error }) => error?.type === 'locked' && locks.push(error.lock));
  } else if (response.type === 'failed') {
    response.errors.forEach((error) => error.type === 'locked' && locks.push(error.lock));
  }
  return locks;
}

function tooEarly(
  versioning: Versioning,
  ts: bigint,
  keys: readonly Uint8Array[],
  ranges: readonly KeyRange[],
): TxnFailure | undefined {
  if (versioning.segments.every(({ sinceTs }) => sinceTs <= ts)) {
    return undefined;
  }
  const sinceTs = [
    ...keys.map((key) => sinceTsAt(versioning, key)),
    ...ranges.map((range) => sinceTsOf(versioning, range)),
  ].reduce(laterTs, 0n);
  return ts < sinceTs ? failed({ type: 'too-early', sinceTs }) : undefined;
}

const readerOf = (request: TxnRequest): VersionReader | undefined =>
  request.type === 'versioning' ? request.reader : undefined;

/** A strict read notices if the versioning has ended, so the descriptor need not record it. */
const canServe = (versioning: Versioning | undefined, request: TxnRequest, isStrict: boolean = false): boolean =>
  isStrict && (request.type === 'get' || request.type === 'scan' || request.type === 'validate')
    ? isFullyVersioned(versioning)
    : isVersionedFor(versioning, readerOf(request));

function featureOf(request: TxnRequest): readonly [name: string, level: number] {
  if (isCommand(request) && isPessimistic(request)) {
    return ['pessimistic transactions', PESSIMISTIC_LEVEL];
  }
  return request.type === 'resolved-ts'
    ? ['resolved timestamps', COMMIT_TS_LEVEL]
    : ['transactions', TRANSACTION_LEVEL];
}

/** What the requests of a store share. */
interface Shared {
  readonly lines: WaitingLines;
  readonly withOutcomes: RegionsWithOutcomes;
}

export class TxnAccess implements TxnBackend {
  readonly #options: Omit<TxnAccessOptions, 'engine'>;
  readonly #shared: Shared = { lines: new Map(), withOutcomes: new RegionsWithOutcomes() };

  constructor(options: Omit<TxnAccessOptions, 'engine'>) {
    this.#options = options;
  }

  async run<Request extends TxnRequest>(
    engine: MeteredEngine,
    header: RequestHeader,
    request: Request,
    options: TxnCallOptions = {},
  ): Promise<TxnResponse<Request> | RegionRefusal> {
    try {
      const response = await new TxnCall({ ...this.#options, engine }, this.#shared).serve(header, request, options);
      this.#options.onAnswer?.(request, response);
      return response as TxnResponse<Request>;
    } catch (failure) {
      return { type: 'refused', error: readErrorOf(this.#options, failure) };
    }
  }
}

/** Serves one request. */
class TxnCall {
  readonly #options: TxnAccessOptions;
  readonly #shared: Shared;

  constructor(options: TxnAccessOptions, shared: Shared) {
    this.#options = options;
    this.#shared = shared;
  }

  async serve(asked: RequestHeader, request: TxnRequest, options: TxnCallOptions): Promise<TxnResponse> {
    const { backend, clock } = this.#options;
    switch (request.type) {
      case 'collect':
        return new Collection(this.#options, asked).run(request, this.#shared.withOutcomes);
      case 'scan-locks':
        return scanLocks(this.#options, asked, request);
      case 'resolved-ts':
        return this.#refusalOf(request) ?? resolvedTs(this.#options, asked, request);
      case 'resolve-region': {
        const outcomes = new Map(request.transactions.map(({ startTs, commitTs }) => [startTs, commitTs]));
        return this.#forLockedKeys(asked, options, (startTs, keys) => {
          const commitTs = outcomes.get(startTs);
          return commitTs === undefined ? undefined : { type: 'resolve', startTs, commitTs, keys };
        });
      }
      case 'pessimistic-rollback':
        if (request.keys.length === 0) {
          return this.#forLockedKeys(asked, options, (startTs, keys) =>
            startTs === request.startTs ? { ...request, keys } : undefined,
          );
        }
        break;
      case 'versioning':
        if (!request.enables && request.reader !== undefined) {
          return new Collection(this.#options, asked).endFor(request.reader);
        }
        if (!request.enables) {
          return whenPermitted(backend, { header: asked, keys: [] }, (region) => Promise.resolve(stateOf(region)));
        }
        break;
      default:
    }
    const refusal = this.#refusalOf(request);
    if (refusal !== undefined) {
      return refusal;
    }
    const known = backend.regionById(asked.regionId);
    const isPlain =
      known?.epoch.version === asked.epoch.version && !canServe(known.versioning, request, options.isStrict);
    const header = isPlain
      ? { ...asked, epoch: (await stepVersioning(backend, known, { type: 'start', reader: readerOf(request) })).epoch }
      : asked;
    const sinceMs = clock.monoMs();
    const untilMs = Math.min(sinceMs + (options.lockWaitMs ?? 0), header.deadlineMonoMs - DEADLINE_MARGIN_MS);
    if (request.type === 'pessimistic-lock') {
      return new PessimisticWaits(this.#options, this.#shared.lines).acquire(header, request, untilMs, options.tag);
    }
    for (let hasWaited = false; ; hasWaited = true) {
      const response = await this.#attempt(header, request, options, hasWaited);
      const locks = (options.lockWaitMs ?? 0) === 0 ? [] : locksIn(response);
      if (locks.length === 0 || !(await backend.locks.wait(locks, sinceMs, untilMs))) {
        return response;
      }
      this.#options.engine.keepOnly(0, 0);
    }
  }

  /** Refuses a request that must not make a region versioned. */
  #refusalOf(request: TxnRequest): TxnFailure | undefined {
    const { cluster, keySizeMaxBytes, enableTtl } = this.#options;
    const [feature, level] = featureOf(request);
    if (cluster.featureLevel < level) {
      if (cluster.awaitsTime()) {
        throw new NotNowError(serverIsBusy(TIME_UNKNOWN));
      }
      return aborted(
        'unsupported',
        `${feature} need braid ${versionOfLevel(level)} or newer on every store and PD member; finish the upgrade`,
      );
    }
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
    const run = ({ versioning }: Region): Promise<TxnResponse> => {
      const early =
        versioning && tooEarly(versioning, request.startTs, keysOfCommand(request), request.readRanges ?? []);
      return early === undefined ? runTimed(this.#options, header, request, commitBeforeMs) : Promise.resolve(early);
    };
    const known = backend.regionById(header.regionId);
    return known?.epoch.version === header.epoch.version
      ? run(known)
      : whenPermitted(backend, { header, keys: [] }, (region) => Promise.resolve(region)).then(run);
  }

  /** @param hasWaited whatever was queued since the first attempt gets a later timestamp, so the read need not wait for it */
  #read(header: RequestHeader, request: Read, isStrict: boolean, hasWaited: boolean): Promise<TxnResponse> {
    const { backend, cluster } = this.#options;
    const keys = request.type === 'scan' ? [] : request.keys;
    const ranges = request.type === 'get' ? [] : request.type === 'scan' ? [request.range] : request.ranges;
    const ts = request.type === 'validate' ? (request.readTs ?? request.startTs) : request.ts;
    const permit = { header, keys, isPointRead: ranges.length === 0, isTransactional: true, hasWaited };
    return whenPermitted<TxnResponse>(backend, permit, async (region) => {
      const { versioning } = region;
      if (versioning === undefined || !canServe(versioning, request, isStrict)) {
        throw new NotNowError(staleCommand());
      }
      const early = isStrict ? tooEarly(versioning, ts, keys, ranges) : undefined;
      if (ts < versioning.safePoint || early !== undefined) {
        return ts < versioning.safePoint ? tooOld(ts, versioning.safePoint) : (early as TxnFailure);
      }
      const input = this.#input(region);
      if (request.type === 'validate') {
        return validate(input, request);
      }
      const response = await (request.type === 'get' ? getAt(input, request) : scanAt(input, request)).catch(
        (error: unknown) => this.#afterFailedRead(header, ts, error),
      );
      if (response.type === 'entries') {
        const bytes = response.entries.reduce(
          (sum, { key, found }) => sum + key.length + (found?.value.length ?? 0),
          0,
        );
        if (request.type === 'get') {
          backend.noteBytesRead?.(region.id, bytes, keys);
        } else {
          backend.noteScanned?.(region.id, response.entries, bytes);
        }
        const hasTtl = response.entries.some(({ found }) => found !== undefined && found.expireAtMs !== 0);
        return hasTtl && cluster.featureLevel >= TIMELINE_LEVEL ? { ...response, checksCommitTime: true } : response;
      }
      return response;
    });
  }

  /** If the region is still here and has not collected a missing value, then no reader had claimed it when it was replaced. */
  #afterFailedRead(header: RequestHeader, ts: bigint, error: unknown): Promise<TxnFailure> {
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
    commandFor: (startTs: bigint, keys: readonly Uint8Array[]) => TxnRequest | undefined,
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
