/** Merges a key range in rounds: PD plans from the current regions and starts some merges, and the client waits for them. */
import { copyBytes, keyAfter, EMPTY_BYTES } from '../../base/bytes.ts';
import { isEmptyRange, type KeyRange } from '../../base/key-range.ts';
import { formatBytes, formatCount, formatNumberOf } from '../../base/units.ts';
import { adminMethods } from '../../rpc/services/admin.ts';
import { InvalidArgumentError, OperatorFailedError, RefusedError, refusedError } from '../core/errors.ts';
import { type CallOptions, requireKnownOptions } from '../core/options.ts';
import { refuseAmbiguity, requireFlag } from '../core/stray-fields.ts';
import { encodeRawKey, type Prefix, type RawKey } from '../kv/array-key.ts';
import { prefix as prefixRange, requireEnd } from '../kv/ranges.ts';
import { isEnded, type OperatorInfo, type WireRangeRound } from './admin-wire.ts';
import type { AdminClient } from './admin.ts';
import type { AdminCalls } from './calls.ts';
import { failureOf } from './operator-wait.ts';
import { type Check, poll, type WaitOptions } from './poll.ts';

/** A prefix, or a range such as `prefix()`, `range()` and `all()` return. A bound that is omitted is open. */
export type MergeRangeTarget =
  { readonly prefix: Prefix } | { readonly start?: RawKey | undefined; readonly end?: RawKey | undefined };

export interface MergeRangeOptions extends WaitOptions<MergeRangeProgress> {
  /** Returns the plan without starting a merge. */
  readonly dryRun?: boolean | undefined;
  /** Keeps the boundaries between plain and versioned regions, so that no further keys become versioned. */
  readonly keepPlain?: boolean | undefined;
  /** A note that is stored with the operators and in the audit log. */
  readonly reason?: string | undefined;
}

export interface MergeRangeProgress {
  readonly mergesDone: number;
  readonly mergesLeft: number;
  /** The bytes of the alignments that have not finished. */
  readonly bytesLeft: number;
}

export interface MergeRangeResult {
  readonly regionsBefore: number;
  /** The number of regions that hold the range afterwards. In a dry run, it is the planned number. */
  readonly regionsAfter: number;
  /** The planned size of all new replicas. Regions can merge only on the same stores. */
  readonly bytesToCopy: number;
  /** The number of plain regions that merge with a versioned one, if any. Their writes then cost more, and need PD. */
  readonly newlyVersioned?: number;
  /** What the plan costs, if anything: less isolation, a violated rule, or copies to a flapping or full store. */
  readonly warnings?: readonly string[];
  /** In a dry run, why the plan cannot be completed now. */
  readonly obstacle?: { readonly code: string; readonly message: string; readonly hint: string };
  /** The boundaries that stay, in key order, and why. */
  readonly kept: readonly { readonly key: Uint8Array; readonly code: string; readonly message: string }[];
}

const NAME = 'mergeRange';
const POLL_MS = 25;
/** The delay before the next round if no merge could start. */
const BLOCKED_MS = 500;
/** The call gives up if the range has not become fewer regions for this long, and no merge runs. */
const STALL_MS = 60_000;

/** @param call the name of the call, for errors */
export function rangeOf(call: string, target: MergeRangeTarget): KeyRange {
  if (typeof target !== 'object' || target === null || Object.values(target).every((bound) => bound === undefined)) {
    throw new InvalidArgumentError(`${call} needs a prefix or a range`, {
      hint: "for example { prefix: 'logs/' }, or all() for all keys",
    });
  }
  requireKnownOptions(`the range of ${call}`, target, ['prefix', 'start', 'end']);
  refuseAmbiguity(call, target, ['prefix', 'start']);
  refuseAmbiguity(call, target, ['prefix', 'end']);
  const {
    prefix,
    start = '',
    end = EMPTY_BYTES,
  }: { prefix?: Prefix; start?: RawKey | undefined; end?: RawKey | undefined } = target;
  // `all()` and `from()` return empty bytes as their end.
  const endKey = end instanceof Uint8Array ? encodeRawKey(end) : requireEnd(encodeRawKey(end));
  const range = prefix === undefined ? { start: encodeRawKey(start), end: endKey } : prefixRange(prefix);
  if (isEmptyRange(range)) {
    throw new InvalidArgumentError(`the range of ${call} is empty`, { hint: 'give an end that sorts after the start' });
  }
  return range;
}

const sumOf = (pages: readonly WireRangeRound[], field: 'merges' | 'bytesToCopy' | 'newlyVersioned'): number =>
  pages.reduce((sum, page) => sum + (page[field] ?? 0), 0);

const regionsOf = (pages: readonly WireRangeRound[]): number =>
  pages.reduce((sum, { merges, kept }) => sum + merges + kept.length, 1);

export class RangeMerge {
  readonly #admin: AdminClient;
  readonly #calls: AdminCalls;
  readonly #range: KeyRange;
  /** The latest plan of each page that is not finished. The first one begins at `#start`, and each keeps its first end. */
  #pages: WireRangeRound[] = [];
  #start: Uint8Array;
  #planned = 0;
  #keepPlain = false;
  #running: number[] = [];
  #fewestLeft = Infinity;
  #progressMs = 0;
  #nextRoundMs = 0;
  #obstacle: Error | undefined;

  constructor(admin: AdminClient, calls: AdminCalls, target: MergeRangeTarget) {
    this.#admin = admin;
    this.#calls = calls;
    this.#range = rangeOf(NAME, target);
    this.#start = this.#range.start;
  }

  async run(options: Omit<MergeRangeOptions, 'reason'>): Promise<MergeRangeResult> {
    requireKnownOptions(NAME, options, ['timeoutMs', 'signal', 'onProgress', 'dryRun', 'keepPlain', 'reason']);
    const { dryRun = false, timeoutMs, signal, onProgress } = options;
    this.#keepPlain = requireFlag(options.keepPlain, 'keepPlain');
    const before = await this.#plan({ timeoutMs, signal });
    const newlyVersioned = sumOf(before, 'newlyVersioned');
    const warnings = [...new Set(before.flatMap((page) => page.warnings))];
    const [obstacle] = dryRun ? before.flatMap((page) => page.obstacle ?? []) : [];
    let after = before;
    if (!dryRun) {
      this.#pages = [...before];
      this.#planned = sumOf(before, 'merges');
      const hint = 'the merges so far stay; repeat the request to continue';
      const spec = { name: NAME, intervalMs: POLL_MS, hint, check: (limits: CallOptions) => this.#check(limits) };
      await poll(this.#calls.core, spec, { timeoutMs, signal, onProgress });
      after = await this.#plan({ signal });
    }
    const kept = after
      .flatMap((page) => page.kept)
      .map(({ key, reason }) => ({ key: copyBytes(key), code: reason?.code ?? '', message: reason?.message ?? '' }));
    return {
      regionsBefore: regionsOf(before),
      regionsAfter: dryRun ? kept.length + 1 : regionsOf(after),
      bytesToCopy: sumOf(before, 'bytesToCopy'),
      ...(newlyVersioned > 0 && { newlyVersioned }),
      ...(warnings.length > 0 && { warnings }),
      ...(obstacle && { obstacle: { code: obstacle.code, message: obstacle.message, hint: obstacle.hint } }),
      kept,
    };
  }

  /** PD plans from the regions, so the request may be retried. */
  #request({ start, end }: KeyRange, dryRun: boolean, limits: CallOptions): Promise<WireRangeRound> {
    const request = { start, end, dryRun, keepPlain: this.#keepPlain };
    return this.#calls.read(adminMethods.mergeRange, request, limits);
  }

  async #plan(limits: CallOptions): Promise<WireRangeRound[]> {
    const pages: WireRangeRound[] = [];
    for (let start: Uint8Array | undefined = this.#range.start; start !== undefined; start = pages.at(-1)?.nextStart) {
      pages.push(await this.#request({ start, end: this.#range.end }, true, limits));
    }
    return pages;
  }

  async #check(limits: CallOptions): Promise<Check<MergeRangeProgress>> {
    const awaited = await this.#firstRunning(limits);
    if (awaited === undefined && this.#calls.core.env.clock.monoMs() >= this.#nextRoundMs) {
      await this.#startRound(limits);
    }
    const [mergesLeft, bytesLeft] = [sumOf(this.#pages, 'merges'), sumOf(this.#pages, 'bytesToCopy')];
    const mergesDone = Math.max(0, this.#planned - mergesLeft);
    const copying = awaited?.steps.find(({ current, type }) => current && type === 'add-learner')?.detail;
    const parts = [
      `${formatCount(mergesDone)} of ${formatNumberOf(mergesDone + mergesLeft, 'merge')} done`,
      bytesLeft > 0 && `${formatBytes(bytesLeft)} left to copy`,
      copying && `region ${awaited?.regionId}: ${copying}`,
      this.#running.length === 0 && this.#obstacle !== undefined && `waiting: ${this.#obstacle.message}`,
    ];
    const missing = this.#pages.length === 0 ? undefined : parts.filter(Boolean).join('; ');
    return { state: { mergesDone, mergesLeft, bytesLeft }, missing };
  }

  /** Forgets the merges that have ended. One that failed is planned again, unless an administrator has stopped it. */
  async #firstRunning(limits: CallOptions): Promise<OperatorInfo | undefined> {
    for (const id of [...this.#running]) {
      // A new PD leader does not know the operator.
      const operator = await this.#admin.operator(id, { ...limits, askStores: false }).catch((error: unknown) => {
        if (!(error instanceof RefusedError)) {
          throw error;
        }
        this.#progressMs = this.#calls.core.env.clock.monoMs();
        return undefined;
      });
      if (operator !== undefined && !isEnded(operator.status)) {
        return operator;
      }
      this.#running.shift();
      if (operator !== undefined && operator.status !== 'success') {
        this.#obstacle = failureOf(operator);
        const otherId = operator.reasonCode === 'RelatedMergeRegion' ? operator.relatedOperatorId : undefined;
        const cause =
          otherId === undefined ? operator : await this.#admin.operator(otherId, { ...limits, askStores: false });
        if (cause.reasonCode === 'AdminStop') {
          throw this.#failure();
        }
      }
    }
    return undefined;
  }

  async #startRound(limits: CallOptions): Promise<void> {
    const nowMs = this.#calls.core.env.clock.monoMs();
    // After a stall, only look, so that no merge is left running when the call fails.
    const isStalled = this.#fewestLeft < Infinity && nowMs - this.#progressMs > STALL_MS;
    const nextStart = this.#pages[0]?.nextStart;
    const end = nextStart === undefined ? this.#range.end : keyAfter(nextStart);
    const round = await this.#request({ start: this.#start, end }, isStalled, limits);
    this.#pages[0] = { ...round, nextStart };
    this.#running = round.operatorIds;
    if (round.merges < this.#fewestLeft) {
      [this.#fewestLeft, this.#progressMs, this.#obstacle] = [round.merges, nowMs, undefined];
    } else if (isStalled) {
      throw this.#failure();
    }
    this.#obstacle = round.obstacle === undefined ? this.#obstacle : refusedError(round.obstacle);
    if (round.merges === 0) {
      this.#pages.shift();
      [this.#start, this.#fewestLeft] = [nextStart ?? end, Infinity];
    } else if (this.#running.length === 0) {
      this.#nextRoundMs = nowMs + BLOCKED_MS;
    }
  }

  #failure(): OperatorFailedError {
    const left = sumOf(this.#pages, 'merges');
    const why = this.#obstacle?.message ?? 'the regions split again, or lack healthy stores with free space';
    const hasMerged = left < this.#planned || this.#obstacle instanceof OperatorFailedError;
    return new OperatorFailedError(`${formatNumberOf(left, 'merge')} of the range could not finish: ${why}`, {
      hint: 'the merges so far stay; remove the cause, and repeat the request to continue',
      cause: this.#obstacle,
      outcome: hasMerged ? 'unknown' : 'not-applied',
      details: { outcome: hasMerged ? 'partial' : 'not-applied', mergesLeft: left },
    });
  }
}
