/**
 * Streams the entries of one region as of one moment. The engine's snapshot is taken in the turn in which the region may
 * be read; from then on the region may split, merge or move. Only maintenance stops the stream, or an expired value whose
 * removal cannot be committed here. One page is in memory at a time, and the next one is read when the client has taken it.
 * Whatever ends the stream releases the snapshot.
 */
import { regionId } from '../../base/ids.ts';
import { EMPTY_BYTES } from '../../base/bytes.ts';
import { intersectRanges, isEmptyRange, type KeyRange } from '../../base/key-range.ts';
import { KIB } from '../../base/units.ts';
import { toWireRegionError } from '../../codec/error-wire.ts';
import type { RegionError } from '../../codec/region-error.ts';
import type { TimerId } from '../../env/clock.ts';
import { RpcStatus, type RpcStatusCode, type ServerCall } from '../../env/net.ts';
import type { Entry, ScanPage, ScanRequest } from '../../gen/braid/data/v1/data.ts';
import type { Page, PageRequest } from '../../kv/region-access.ts';
import { type ReadTime, revisionIn } from '../../kv/read-time.ts';
import { NotNowError } from '../../kv/stored-value.ts';
import { staleCommand } from '../../region/refusal.ts';
import { hasGrace, refusedRead } from '../../region/maintenance/gate.ts';
import type { OpenWrites } from '../../region/messages.ts';
import type { TypedStream } from '../../rpc/call.ts';
import { type View, withSnapshot } from '../../storage/pages.ts';
import type { Ticket } from '../callers/ticket.ts';
import type { CallRunner } from './call-runner.ts';
import { entryOf } from './data-calls.ts';
import type { Fail, KvOptions, WireAccess } from './wire-access.ts';
import type { Region } from '../../meta/region.ts';
import { keyDenialOf } from '../access/rights.ts';

const PAGE_BYTES: number = 512 * KIB;
const PAGE_KEYS = 1024;
/** A caller that has many scans open, or reads them slowly, gets pages that count as small replies. */
const SMALL_PAGE = { keys: 128, bytes: 32 * KIB } as const;
/** A client that takes no page for so long has forgotten the scan. */
export const SCAN_STALL_MS_MAX = 300_000;

type Stream = TypedStream<ScanPage, ScanRequest>;

const NO_PAGE: ScanPage = Object.freeze({
  error: '',
  entries: [],
  nowMs: 0,
  startKey: EMPTY_BYTES,
  endKey: EMPTY_BYTES,
  done: false,
  revision: '0',
});

export class DataScans {
  readonly #options: KvOptions;
  readonly #calls: CallRunner;
  readonly #scans = new Set<DataScan>();

  constructor(options: KvOptions, calls: CallRunner) {
    this.#calls = calls;
    this.#options = options;
  }

  get running(): number {
    return this.#scans.size;
  }

  /** @param done called once, when the stream is over */
  serve(stream: Stream, call: ServerCall, done: (isFailed: boolean) => void): void {
    const scan = new DataScan(
      { kv: this.#options, access: this.#calls.access, calls: this.#calls, stream, call },
      (isFailed) => {
        this.#scans.delete(scan);
        done(isFailed);
      },
    );
    this.#scans.add(scan);
  }

  /** Breaks every scan off; the clients go on at another store. */
  stop(): void {
    for (const scan of [...this.#scans]) {
      scan.cancel(RpcStatus.UNAVAILABLE, `store ${this.#calls.access.storeId} is stopping`);
    }
  }
}

interface ScanCall {
  readonly kv: KvOptions;
  readonly access: WireAccess;
  readonly calls: CallRunner;
  readonly stream: Stream;
  readonly call: ServerCall;
}

class DataScan {
  readonly #call: ScanCall;
  readonly #done: (isFailed: boolean) => void;
  readonly #deadline: TimerId | undefined;
  readonly #ticket: Ticket;
  #isAsked = false;
  #isOver = false;
  #isFailed = false;
  /** Continues a scan that waits for its client. */
  #resume: () => void = () => undefined;

  constructor(scanCall: ScanCall, done: (isFailed: boolean) => void) {
    this.#call = scanCall;
    this.#done = done;
    const { stream, call, kv, calls } = scanCall;
    const client = calls.callers.connect(call, { abort: (reason) => this.cancel(RpcStatus.UNAVAILABLE, reason) });
    this.#ticket = calls.ticketFor({ client, nowMs: kv.clock.monoMs(), timeoutMs: call.timeoutMs, bytes: 0 });
    this.#deadline =
      call.timeoutMs === undefined
        ? undefined
        : kv.clock.setTimer(
            call.timeoutMs,
            () => this.cancel(RpcStatus.DEADLINE_EXCEEDED, 'the deadline of the scan has passed'),
            'data-scan-deadline',
          );
    stream.onMessage = (request) => {
      if (this.#isAsked) {
        this.cancel(RpcStatus.INVALID_ARGUMENT, 'a scan accepts only one request');
        return;
      }
      this.#isAsked = true;
      this.#start(request);
    };
    stream.onHalfClose = () => {
      if (!this.#isAsked) {
        this.cancel(RpcStatus.INVALID_ARGUMENT, 'the scan came without a request');
      }
    };
    stream.onDrain = () => stream.whenSent(() => this.#resume());
    stream.onEnd = () => {
      this.#finish();
      this.#ticket.close();
    };
  }

  cancel(status: RpcStatusCode, message: string): void {
    if (!this.#isOver) {
      this.#isFailed = true;
      this.#call.stream.cancel(status, message);
      this.#finish();
    }
  }

  #finish(): void {
    if (this.#isOver) {
      return;
    }
    this.#isOver = true;
    this.#call.kv.clock.clearTimer(this.#deadline);
    this.#ticket.client.close();
    this.#resume();
    this.#done(this.#isFailed);
  }

  readonly #fail: Fail = (regionError, error) => {
    if (!this.#isOver) {
      this.#isFailed = true;
      this.#call.stream.send({ ...NO_PAGE, regionError, error });
      this.#call.stream.end();
      this.#finish();
    }
  };

  #start(request: ScanRequest): void {
    const { access, call, calls } = this.#call;
    const { context, startKey, endKey } = request;
    const denial = keyDenialOf(call.caller, 'read', [{ start: startKey, end: endKey }]);
    if (denial !== undefined) {
      call.caller?.noteDenial(denial);
    }
    if (access.refuseText(denial, this.#fail) || access.refuse(context, '', this.#fail)) {
      return;
    }
    if (!calls.callers.takeScanStream(this.#ticket.client)) {
      const reason = `this caller has ${this.#ticket.client.account.scanStreams} scans open, which is all of its share`;
      access.refuseForNow(reason, this.#fail);
      return;
    }
    this.#open(request, undefined);
  }

  /** @param earlier the time of the previous attempt, whose first page had expired values */
  #open(request: ScanRequest, earlier: ReadTime | undefined): void {
    const { access, kv } = this.#call;
    const { context, startKey, endKey, openedAtVersion: openedAt } = request;
    const asked: KeyRange = { start: startKey, end: endKey };
    const open = kv.backend.openWrites?.(regionId(context?.regionId ?? 0));
    access.read(context, this.#ticket, { keys: [], openedAt }, this.#fail, (region) => {
      if (this.#isOver) {
        return;
      }
      const range = isEmptyRange(asked) ? asked : intersectRanges(asked, region.range);
      if (range === undefined) {
        this.#fail(
          toWireRegionError({ type: 'key-not-in-region', key: startKey, regionId: region.id, range: region.range }),
          '',
        );
        return;
      }
      const time = earlier ?? access.timeOf(context, region.id);
      const opened = { ...request, openedAtVersion: openedAt ?? region.epoch.version };
      withSnapshot(this.#ticket.engine, async (view) => {
        await earlier?.repeatIn(view, region);
        await this.#run(opened, region, range, view, time, open);
      }).catch((failure: unknown) => this.#fail(access.readFailure(failure), ''));
    });
  }

  async #run(
    request: ScanRequest,
    region: Region,
    range: KeyRange,
    view: Required<View>,
    time: ReadTime,
    open: OpenWrites | undefined,
  ): Promise<void> {
    const { kv, stream } = this.#call;
    const { snapshot } = view;
    const empty: ScanPage = { ...NO_PAGE, nowMs: kv.cluster.nowMs() ?? 0 };
    const revision = await revisionIn(view, region.id);
    let page: ScanPage = { ...empty, startKey: range.start, endKey: range.end, revision: String(revision) };
    let hasSent = false;
    let rest: KeyRange | undefined = isEmptyRange(range) ? undefined : range;
    let left = request.limit === 0 ? Number.POSITIVE_INFINITY : request.limit;
    while (rest !== undefined && left > 0) {
      const resting = this.#resting(rest, request.openedAtVersion);
      if (resting !== undefined) {
        this.#fail(toWireRegionError(resting), '');
        return;
      }
      const isVersioned = region.versioning !== undefined;
      const read = await this.#read(request, { range: rest, wanted: left, time, snapshot, isVersioned });
      kv.backend.noteScanned?.(region.id, read.entries, read.bytes);
      left -= read.entries.length;
      ({ rest } = read);
      page = { ...page, entries: read.entries };
      // Pages of nothing but expired values are not sent.
      const isLast = rest === undefined || left === 0;
      if (time.mustRepeat && (isLast || read.entries.length > 0)) {
        if (hasSent) {
          // The leader has changed, and only the client can repeat the scan.
          throw new NotNowError(staleCommand());
        }
        this.#ticket.engine.releaseAll();
        this.#open(request, time);
        return;
      }
      if (!isLast && read.entries.length > 0) {
        time.keepState(revision, region, open);
        hasSent = true;
        await this.#send(page);
        page = empty;
      }
      if (rest !== undefined && left > 0) {
        this.#ticket.engine.keepOnly(0, 0);
      }
      if (this.#isOver) {
        return;
      }
    }
    this.#ticket.sendingSinceMs = kv.clock.monoMs();
    stream.send({ ...page, done: true });
    stream.end();
    this.#finish();
  }

  /** Why the rest is not read: people have taken it away meanwhile, or paused it and the time of grace is over. */
  #resting(rest: KeyRange, openedAt: number | undefined): RegionError | undefined {
    const { backend, cluster } = this.#call.kv;
    return [...(backend.regionsIn?.(rest) ?? [])]
      .filter((region) => !hasGrace(region, openedAt, cluster.nowMs()))
      .map((region) => refusedRead(region))
      .find((refusal) => refusal !== undefined);
  }

  /** Resolves when the page has left this process, or the scan is over. */
  #send(page: ScanPage): Promise<void> {
    if (this.#isOver) {
      return Promise.resolve();
    }
    const { stream, kv } = this.#call;
    const { clock } = kv;
    this.#ticket.sendingSinceMs = clock.monoMs();
    return new Promise((resolve) => {
      const stall = clock.setTimer(
        SCAN_STALL_MS_MAX,
        () => this.cancel(RpcStatus.DEADLINE_EXCEEDED, `the client read nothing for ${SCAN_STALL_MS_MAX / 1000} s`),
        'data-scan-stall',
      );
      this.#resume = () => {
        clock.clearTimer(stall);
        this.#resume = () => undefined;
        this.#ticket.sendingSinceMs = undefined;
        resolve();
      };
      if (stream.send(page)) {
        stream.whenSent(() => this.#resume());
      }
    });
  }

  #read(
    { context, reverse, keysOnly, limit }: ScanRequest,
    part: Pick<PageRequest, 'range' | 'wanted' | 'time' | 'snapshot' | 'isVersioned'>,
  ): Promise<Page<Entry>> {
    const { access, calls } = this.#call;
    const { keys, bytes } = calls.callers.replies.isScarce(this.#ticket.client.account)
      ? SMALL_PAGE
      : { keys: PAGE_KEYS, bytes: PAGE_BYTES };
    const request = {
      ...part,
      reverse,
      limit: Math.min(keys, part.wanted),
      maxBytes: bytes,
      isCacheable: limit !== 0,
    };
    return access.readPage(context, this.#ticket, request, (key, value) => entryOf(key, value, keysOnly));
  }
}
