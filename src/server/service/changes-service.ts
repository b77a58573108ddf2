/** braid.changes.v1.Changes of a store: whoever watches a range asks for its history part by part. */
import { copyBytes, EMPTY_BYTES } from '../../base/bytes.ts';
import { intersectRanges, type KeyRange } from '../../base/key-range.ts';
import { toWireRegionError } from '../../codec/error-wire.ts';
import type {
  CaptureReply,
  CaptureRequest,
  CheckUnchangedReply,
  CheckUnchangedRequest,
  ListPartsReply,
  ListPartsRequest,
} from '../../gen/braid/changes/v1/changes.ts';
import { laterTs, tsMs } from '../../meta/timestamp.ts';
import type { Region } from '../../meta/region.ts';
import { recordedSince } from '../../region/changes/coverage.ts';
import { keptBytes, listParts } from '../../storage/history.ts';
import { openPart } from '../../region/changes/boundary.ts';
import { records } from '../../region/changes/recorded-ranges.ts';
import type { AdminOutcome } from '../../region/messages.ts';
import { RpcError, RpcStatus, type ServerCall } from '../../env/net.ts';
import { denialOf } from '../../rpc/roles.ts';
import type { ServiceBuilder } from '../../rpc/service-builder.ts';
import { changesMethods } from '../../rpc/services/changes.ts';
import { ChangeReads, type ChangesBackend } from './changes-read.ts';
import { partToWire, rangeOf } from './changes-wire.ts';
import { addMeasuredCall } from './measured-call.ts';
import { ReadStreams } from './read-streams.ts';
import { type CallInfo, type Fail, type KvOptions, WireAccess, type Respond } from './wire-access.ts';
import { headerOf, NO_CONTEXT } from './request-context.ts';
import type { RequestMetrics } from './request-metrics.ts';

/** Watches ask for less. A recording that outlasts its reader by more takes space as a stream does. */
const PASSING_CAPTURE_MS = 3_600_000;

function admitCapture({ role = 'admin' }: ServerCall, { forMs, retentionMs }: CaptureRequest): void {
  const lasts = forMs === 0 || Math.max(forMs, retentionMs) > PASSING_CAPTURE_MS;
  const denial = lasts ? denialOf(role, 'admin', 'recording for more than one hour') : undefined;
  if (denial !== undefined) {
    throw new RpcError(RpcStatus.PERMISSION_DENIED, denial);
  }
}

export interface ChangesServiceOptions extends KvOptions {
  readonly metrics: RequestMetrics;
  readonly history: ChangesBackend;
  /** The bytes of the pages that one client may leave unread. */
  readonly unreadBytesMax: number;
}

export class ChangesService {
  readonly #options: ChangesServiceOptions;
  readonly #access: WireAccess;
  readonly #streams: ReadStreams;
  readonly #reads: ChangeReads;

  constructor(options: ChangesServiceOptions) {
    this.#options = options;
    this.#access = new WireAccess(options);
    this.#reads = new ChangeReads(options, this.#access);
    this.#streams = new ReadStreams((request, timeoutMs, respond) => {
      const nowMs = options.clock.monoMs();
      this.#reads.read(request, { nowMs, timeoutMs }, (reply) => {
        options.metrics.done('changes_read', options.clock.monoMs() - nowMs, reply.regionError !== undefined);
        respond(reply);
      });
    }, options.unreadBytesMax);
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
      this.#reads.read(request, call, respond),
    );
    builder.stream(changesMethods.readMany, (stream) => this.#streams.serve(stream));
    addMeasuredCall(options, changesMethods.listParts, 'changes_parts', (request, call, respond) =>
      this.#listParts(request, call, respond),
    );
    addMeasuredCall(options, changesMethods.checkUnchanged, 'changes_check', (request, call, respond) =>
      this.#checkUnchanged(request, call, respond),
    );
  }

  #capture(request: CaptureRequest, call: CallInfo, respond: Respond<CaptureReply>): void {
    const { context, keepPrevious, retentionMs, forMs } = request;
    const { cluster, backend, engine, history } = this.#options;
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
    const { start, end } = rangeOf(request.range);
    const range = { start: copyBytes(start), end: copyBytes(end) };
    backend.admin({
      regionId: header.regionId,
      epoch: header.epoch,
      body: { type: 'capture', wish: { keepsPrevious: keepPrevious, retentionMs, untilMs }, range },
      respond: (outcome) => {
        if (outcome.type !== 'ok') {
          refuseAdmin(outcome, fail);
          return;
        }
        // Another leader may have answered writes meanwhile: a read finds out.
        this.#access.read(context, call, { keys: [], isHistory: true }, fail, (region) => {
          const part = openPart(region);
          const tail = history.historyTail(region.id);
          if (part === undefined || tail === undefined || !records({ engine, meta: history }, region, range)) {
            this.#access.refuseForNow(`region ${region.id} is not recording its changes yet`, fail);
            return;
          }
          respond({ error: '', part: partToWire(part), ts: String(tail.newestTs) });
        });
      },
    });
  }

  #checkUnchanged(request: CheckUnchangedRequest, call: CallInfo, respond: Respond<CheckUnchangedReply>): void {
    const { context } = request;
    const { start, end } = rangeOf(request.range);
    const { history } = this.#options;
    const fail: Fail = (regionError, error) => respond({ regionError, error, isUnchanged: false, endKey: EMPTY_BYTES });
    if (this.#access.refuse(context, '', fail)) {
      return;
    }
    this.#access.read(context, call, { keys: [start], isHistory: true }, fail, ({ id, range }) => {
      const tail = history.historyTail(id);
      if (tail === undefined) {
        this.#access.refuseForNow(`region ${id} is starting`, fail);
        return;
      }
      const keys = intersectRanges({ start, end }, range);
      const afterTs = BigInt(request.afterTs);
      const throughTs = keys && history.summaries.unchangedThrough(id, tail.newestTs, keys, afterTs);
      respond({ error: '', isUnchanged: (throughTs ?? afterTs) >= BigInt(request.throughTs), endKey: range.end });
    });
  }

  #listParts({ context, range }: ListPartsRequest, call: CallInfo, respond: Respond<ListPartsReply>): void {
    const fail: Fail = (regionError, error) =>
      respond({ regionError, error, parts: [], endKey: EMPTY_BYTES, lagMs: 0 });
    if (this.#access.refuse(context, '', fail)) {
      return;
    }
    this.#access.read(context, call, { keys: [], isHistory: true }, fail, (region: Region) => {
      this.#partsOf(region, rangeOf(range)).then(respond, (failure: unknown) =>
        fail(this.#access.readFailure(failure), ''),
      );
    });
  }

  async #partsOf({ id, range }: Region, wanted: KeyRange): Promise<ListPartsReply> {
    const { engine, history, cluster } = this.#options;
    const watermarkTs = laterTs(history.historyTail(id)?.newestTs ?? 0n, history.quietThroughTs(id));
    const lagMs = Math.max(0, (cluster.nowMs() ?? 0) - tsMs(watermarkTs));
    const parts: ListPartsReply['parts'][number][] = [];
    for (const part of await listParts(engine, range)) {
      const sinceTs = recordedSince(engine, history.coverages, part, wanted);
      if (sinceTs === undefined) {
        continue;
      }
      parts.push({
        part: partToWire(part),
        parents: part.parents.map(partToWire),
        endTs: String(part.endTs ?? 0n),
        forgottenTs: String(laterTs(part.forgottenTs ?? 0n, sinceTs)),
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
