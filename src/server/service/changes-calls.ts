/** The handlers that start the recording of changes and describe a region's history. `changes-read.ts` reads it. */
import { copyBytes } from '../../base/bytes.ts';
import { intersectRanges } from '../../base/key-range.ts';
import { toWireRegionError } from '../../codec/error-wire.ts';
import type { CaptureRequest, ListPartsReply, ListPartsRequest } from '../../gen/braid/changes/v1/changes.ts';
import { laterTs, tsMs } from '../../meta/timestamp.ts';
import type { Region } from '../../meta/region.ts';
import { openPart } from '../../region/changes/boundary.ts';
import { records } from '../../region/changes/recorded-ranges.ts';
import type { AdminOutcome } from '../../region/messages.ts';
import { recordedSince } from '../../region/changes/coverage.ts';
import { keptBytes, listParts, nearLineage } from '../../storage/history.ts';
import { partToWire, rangeOf } from './changes-wire.ts';
import type { CallInfo, Fail } from './wire-access.ts';
import { headerOf, NO_CONTEXT } from './request-context.ts';
import type { CallStore, Handler } from './call.ts';

/** Watches ask for less. A recording that outlasts its reader by more takes space as a stream does. */
const PASSING_CAPTURE_MS = 3_600_000;

export const isLasting = ({ forMs, retentionMs }: CaptureRequest): boolean =>
  forMs === 0 || Math.max(forMs, retentionMs) > PASSING_CAPTURE_MS;

export const capture: Handler<'ChangesCapture'> = (store, request, call, respond, fail) => {
  const { context, keepPrevious, retentionMs, forMs } = request;
  const { access, cluster, backend, history } = store;
  const { engine } = call;
  const nowMs = cluster.nowMs();
  if (access.refuseUntimed(fail)) {
    return;
  }
  const header = headerOf(context ?? NO_CONTEXT, call.nowMs, call.timeoutMs);
  const untilMs = forMs === 0 ? 0 : Math.floor(nowMs as number) + forMs;
  const { start, end } = rangeOf(request.range);
  const range = { start: copyBytes(start), end: copyBytes(end) };
  const wish = { keepsPrevious: keepPrevious, retentionMs, untilMs };
  backend.admin({
    regionId: header.regionId,
    epoch: header.epoch,
    body: { type: 'capture', wish, range },
    respond: (outcome) => {
      if (outcome.type !== 'ok') {
        refuseAdmin(outcome, fail);
        return;
      }
      // Another leader may have answered writes meanwhile: a read finds out.
      access.read(context, call, { keys: [], isHistory: true }, fail, (region) => {
        const part = openPart(region);
        const tail = history.historyTail(region.id);
        if (part === undefined || tail === undefined || !records({ engine, meta: history }, region, range)) {
          access.refuseForNow(`region ${region.id} is not recording its changes yet`, fail);
          return;
        }
        respond({ error: '', part: partToWire(part), ts: String(tail.newestTs) });
      });
    },
  });
};

export const checkUnchanged: Handler<'ChangesCheckUnchanged'> = ({ access, history }, request, call, respond, fail) => {
  const { context } = request;
  const { start, end } = rangeOf(request.range);
  access.read(context, call, { keys: [start], isHistory: true }, fail, ({ id, range }) => {
    const tail = history.historyTail(id);
    if (tail === undefined) {
      access.refuseForNow(`region ${id} is starting`, fail);
      return;
    }
    const keys = intersectRanges({ start, end }, range);
    const afterTs = BigInt(request.afterTs);
    const throughTs = keys && history.summaries.unchangedThrough(id, tail.newestTs, keys, afterTs);
    respond({ error: '', isUnchanged: (throughTs ?? afterTs) >= BigInt(request.throughTs), endKey: range.end });
  });
};

export const partsOf: Handler<'ChangesListParts'> = (store, request, call, respond, fail) => {
  const { access } = store;
  access.read(request.context, call, { keys: [], isHistory: true }, fail, (region: Region) => {
    describeParts(store, call, region, request).then(respond, (failure: unknown) =>
      fail(access.readFailure(failure), ''),
    );
  });
};

async function describeParts(
  store: CallStore,
  { engine }: CallInfo,
  { id, range }: Region,
  { range: keys, lineageOf }: ListPartsRequest,
): Promise<ListPartsReply> {
  const { history, cluster } = store;
  const watermarkTs = laterTs(history.historyTail(id)?.newestTs ?? 0n, history.quietThroughTs(id));
  const lagMs = Math.max(0, (cluster.nowMs() ?? 0) - tsMs(watermarkTs));
  const parts: ListPartsReply['parts'][number][] = [];
  const wanted = rangeOf(keys);
  const newest = lineageOf && { start: lineageOf.startKey, openTs: BigInt(lineageOf.openTs) };
  const found = newest === undefined ? await listParts(engine, range) : nearLineage(engine, range, newest, wanted);
  for (const part of found) {
    const sinceTs = recordedSince(engine, history.coverages, part, wanted);
    if (sinceTs === undefined) {
      continue;
    }
    parts.push({
      part: partToWire(part),
      parents: part.parents.map(partToWire),
      endTs: String(part.endTs ?? 0n),
      forgottenTs: String(laterTs(part.forgottenTs ?? 0n, sinceTs)),
      bytes: newest === undefined ? await keptBytes(engine, part) : 0,
    });
    engine.keepOnly(parts.length, 0);
  }
  return { error: '', parts, endKey: range.end, lagMs };
}

/** Region errors go to the client unchanged. Any other failure is temporary, so it becomes a generic region error. */
function refuseAdmin(outcome: Exclude<AdminOutcome, { type: 'ok' }>, fail: Fail): void {
  const reason = outcome.type === 'rejected' ? outcome.refusal.message : undefined;
  fail(
    toWireRegionError(
      outcome.type === 'refused' ? outcome.error : { type: 'message', message: reason ?? 'the region is busy' },
    ),
    '',
  );
}
