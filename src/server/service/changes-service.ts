/** braid.changes.v1.Changes of a store: whoever watches a range asks for its history part by part. */
import { EMPTY_BYTES } from '../../base/bytes.ts';
import type { RegionId } from '../../base/ids.ts';
import type { PartName } from '../../codec/command.ts';
import { toWireRegionError } from '../../codec/error-wire.ts';
import type {
  CaptureReply,
  CaptureRequest,
  ListPartsReply,
  ListPartsRequest,
  ReadReply,
  ReadRequest,
} from '../../gen/braid/changes/v1/changes.ts';
import { laterTs, tsMs } from '../../meta/timestamp.ts';
import type { Region } from '../../meta/region.ts';
import { keptBytes, listParts } from '../../region/changes/parts.ts';
import {
  type ChangePosition,
  type HistoryPage,
  type HistoryTail,
  readHistory,
  readRecent,
} from '../../region/changes/read.ts';
import { openPart } from '../../region/changes/boundary.ts';
import type { AdminOutcome } from '../../region/messages.ts';
import { sleep } from '../../env/clock.ts';
import { RpcError, RpcStatus, type ServerCall } from '../../env/net.ts';
import { denialOf } from '../../rpc/roles.ts';
import type { ServiceBuilder } from '../../rpc/service-builder.ts';
import { changesMethods } from '../../rpc/services/changes.ts';
import { newBulkLimiter } from './bulk-reads.ts';
import { busyReply, bytesOf, NO_PAGE, partToWire, replyOf } from './changes-wire.ts';
import { addMeasuredCall } from './measured-call.ts';
import { ReadStreams } from './read-streams.ts';
import { type CallInfo, type Fail, type KvOptions, WireAccess, type Respond } from './wire-access.ts';
import { headerOf, NO_CONTEXT } from './request-context.ts';
import type { RequestMetrics } from './request-metrics.ts';
import { NotNowError } from '../../kv/stored-value.ts';

/** Longest time an answer waits for a change. */
const WAIT_MS_MAX = 300_000;
/** Pages that are read from the disk at a time. Whoever else is behind is told to ask again. */
const CATCHING_UP_MAX = 64;

/** Watches ask for less. A recording that outlasts its reader by more takes space as a stream does. */
const PASSING_CAPTURE_MS = 3_600_000;

function admitCapture({ role = 'admin' }: ServerCall, { forMs, retentionMs }: CaptureRequest): void {
  const lasts = forMs === 0 || Math.max(forMs, retentionMs) > PASSING_CAPTURE_MS;
  const denial = lasts ? denialOf(role, 'admin', 'recording for more than one hour') : undefined;
  if (denial !== undefined) {
    throw new RpcError(RpcStatus.PERMISSION_DENIED, denial);
  }
}

export interface ChangesBackend {
  /** See {@link HistoryTail}; undefined while the region has no applier here, or is fenced. */
  historyTail(region: RegionId): HistoryTail | undefined;
  /** No commit of the region up to this timestamp will follow; 0 if nobody can say so. */
  quietThroughTs(region: RegionId): bigint;
  /** `wake` is called once, when the region has changes or is another one. @returns forgets the wish */
  awaitChange(region: RegionId, wake: () => void): () => void;
}

export interface ChangesServiceOptions extends KvOptions {
  readonly metrics: RequestMetrics;
  readonly history: ChangesBackend;
}

export class ChangesService {
  readonly #options: ChangesServiceOptions;
  readonly #access: WireAccess;
  readonly #streams: ReadStreams;
  readonly #bulkLimiter = newBulkLimiter();
  #catchingUp = 0;

  constructor(options: ChangesServiceOptions) {
    this.#options = options;
    this.#access = new WireAccess(options);
    this.#streams = new ReadStreams((request, timeoutMs, respond) => {
      const nowMs = options.clock.monoMs();
      this.#read(request, { nowMs, timeoutMs }, (reply) => {
        options.metrics.done('changes_read', options.clock.monoMs() - nowMs, reply.regionError !== undefined);
        respond(reply);
      });
    });
  }

  /** The store serves no more. */
  endStreams(): void {
    this.#streams.end();
  }

  addTo(builder: ServiceBuilder): void {
    const { clock, metrics } = this.#options;
    const options = { builder, clock, metrics };
    addMeasuredCall(
      { ...options, admit: admitCapture },
      changesMethods.capture,
      'changes_capture',
      (request, call, respond) => this.#capture(request, call, respond),
    );
    addMeasuredCall(options, changesMethods.read, 'changes_read', (request, call, respond) =>
      this.#read(request, call, respond),
    );
    builder.stream(changesMethods.readMany, (stream) => this.#streams.serve(stream));
    addMeasuredCall(options, changesMethods.listParts, 'changes_parts', (request, call, respond) =>
      this.#listParts(request, call, respond),
    );
  }

  #capture(request: CaptureRequest, call: CallInfo, respond: Respond<CaptureReply>): void {
    const { context, keepPrevious, retentionMs, forMs } = request;
    const { cluster, backend, history } = this.#options;
    const fail: Fail = (regionError, error) => respond({ regionError, error, ts: '0' });
    if (this.#access.refuse(context, '', fail)) {
      return;
    }
    const nowMs = cluster.nowMs();
    if (
      this.#access.refuseForNow(nowMs === undefined ? 'this store does not know the cluster time yet' : undefined, fail)
    ) {
      return;
    }
    const header = headerOf(context ?? NO_CONTEXT, call.nowMs, call.timeoutMs);
    const untilMs = forMs === 0 ? 0 : Math.floor(nowMs as number) + forMs;
    backend.admin({
      regionId: header.regionId,
      epoch: header.epoch,
      body: { type: 'capture', wish: { keepsPrevious: keepPrevious, retentionMs, untilMs } },
      respond: (outcome) => {
        if (outcome.type !== 'ok') {
          refuseAdmin(outcome, fail);
          return;
        }
        // Another leader may have answered writes meanwhile: a read finds out.
        this.#access.read(context, call, { keys: [], isHistory: true }, fail, (region) => {
          const part = openPart(region);
          const tail = history.historyTail(region.id);
          if (part === undefined || tail === undefined) {
            this.#access.refuseForNow(`region ${region.id} is not recording its changes yet`, fail);
            return;
          }
          respond({ error: '', part: partToWire(part), ts: String(tail.newestTs) });
        });
      },
    });
  }

  #read(request: ReadRequest, call: CallInfo, respond: Respond<ReadReply>): void {
    const { clock, history, engine } = this.#options;
    const { context, startKey: start } = request;
    const part = { start, openTs: BigInt(request.openTs) };
    const after = { ts: BigInt(request.afterTs), number: request.afterNumber };
    const waitMs = Math.min(request.waitMs, WAIT_MS_MAX);
    // Behind the longest wait the last look answers, whatever it found.
    let isDue = waitMs === 0;
    let wakeUp: () => void = () => {};
    const timer = clock.setTimer(
      waitMs,
      () => {
        isDue = true;
        wakeUp();
      },
      'changes-wait',
    );
    const answer = (reply: ReadReply): void => {
      wakeUp();
      clock.clearTimer(timer);
      respond(reply);
    };
    const fail: Fail = (regionError, error) => answer({ ...NO_PAGE, regionError, error });
    const look = (): void =>
      this.#access.read(context, call, { keys: [start], isHistory: true, isPatient: !isDue }, fail, lookAt);
    const lookAt = ({ id }: Region): void => {
      const tail = history.historyTail(id);
      if (tail === undefined) {
        answer(busyReply(`region ${id} is starting`));
        return;
      }
      const quietTs = history.quietThroughTs(id);
      // Before the look, so that nothing comes in between unnoticed.
      const woken = new Promise<void>((resolve) => {
        const forget = history.awaitChange(id, () => wakeUp());
        wakeUp = () => {
          forget();
          resolve();
        };
      });
      this.#page(tail, part, after)
        .then((page) => (isEmpty(page) && !isDue ? woken.then(() => onWoken(id)) : answer(replyOf(page, quietTs))))
        .catch((failure: unknown) => fail(this.#access.readFailure(failure), ''));
    };
    // What was just executed is committed whoever leads now: it leaves with the writer's answer, not a round later.
    const onWoken = (region: RegionId): void => {
      const tail = history.historyTail(region);
      const page = tail === undefined || tail.changes.length === 0 ? undefined : readRecent(engine, tail, part, after);
      if (page?.type === 'page' && page.changes.length > 0) {
        answer(replyOf(page, 0n));
      } else {
        look();
      }
    };
    if (!this.#access.refuse(context, '', fail)) {
      look();
    }
  }

  async #page(tail: HistoryTail, part: PartName, after: ChangePosition): Promise<HistoryPage> {
    const { clock, engine } = this.#options;
    const recent = readRecent(engine, tail, part, after);
    if (recent !== undefined) {
      return recent;
    }
    if (this.#catchingUp >= CATCHING_UP_MAX) {
      const reason = `${CATCHING_UP_MAX} other readers of changes are catching up`;
      throw new NotNowError({ type: 'server-is-busy', reason, backoffMs: 0 });
    }
    this.#catchingUp++;
    try {
      const page = await readHistory(engine, tail, part, after);
      const delayMs = this.#bulkLimiter.delayMs(bytesOf(page), clock.monoMs());
      if (delayMs > 0) {
        await sleep(clock, delayMs, 'changes-pace');
      }
      return page;
    } finally {
      this.#catchingUp--;
    }
  }

  #listParts({ context }: ListPartsRequest, call: CallInfo, respond: Respond<ListPartsReply>): void {
    const fail: Fail = (regionError, error) =>
      respond({ regionError, error, parts: [], endKey: EMPTY_BYTES, lagMs: 0 });
    if (this.#access.refuse(context, '', fail)) {
      return;
    }
    this.#access.read(context, call, { keys: [], isHistory: true }, fail, (region: Region) => {
      this.#partsOf(region).then(respond, (failure: unknown) => fail(this.#access.readFailure(failure), ''));
    });
  }

  async #partsOf({ id, range }: Region): Promise<ListPartsReply> {
    const { engine, history, cluster } = this.#options;
    const watermarkTs = laterTs(history.historyTail(id)?.newestTs ?? 0n, history.quietThroughTs(id));
    const lagMs = Math.max(0, (cluster.nowMs() ?? 0) - tsMs(watermarkTs));
    const parts: ListPartsReply['parts'][number][] = [];
    for (const part of await listParts(engine, range)) {
      parts.push({
        part: partToWire(part),
        parents: part.parents.map(partToWire),
        endTs: String(part.endTs ?? 0n),
        forgottenTs: String(part.forgottenTs ?? 0n),
        bytes: await keptBytes(engine, part),
      });
    }
    return { error: '', parts, endKey: range.end, lagMs };
  }
}

/** What stands in the way goes away by itself, but for refusals that clients know. */
function refuseAdmin(outcome: Exclude<AdminOutcome, { type: 'ok' }>, fail: Fail): void {
  const reason = outcome.type === 'rejected' ? outcome.refusal.message : undefined;
  fail(
    toWireRegionError(
      outcome.type === 'refused' ? outcome.error : { type: 'message', message: reason ?? 'the region is busy' },
    ),
    '',
  );
}

const isEmpty = (page: HistoryPage): boolean =>
  page.type === 'page' && page.changes.length === 0 && page.closing === undefined;
