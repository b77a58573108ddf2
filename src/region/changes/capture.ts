/**
 * The history of a region's changes; the file to read first. It is written only while somebody wants it, in the same batch as
 * the data, and belongs to the keys: a part of it is stored under the key at which its range begins, and goes wherever that
 * key goes, with splits, merges, snapshots and cleaning.
 *
 * ```text
 * whoever watches ─► 'admin' capture ─► leader ─► SetCapture entry ─► log, committed
 * placement       streams, with each answer to a store's report ─► leader ─► SetCapture entry
 * every replica   'apply' SetCapture ─► a part of the history opens, or records another range (execute.ts, coverage.ts)
 *                 'apply' writes     ─► recorder.ts: a block of the entry's changes, beside the data
 *                                       ├─► feeds.ts wakes the readers of those keys (read.ts serves the others)
 *                                       └─► summaries.ts: which keys changed when, beyond the end of the recording
 *                 'apply' a split or a merge ─► boundary.ts: parts end and others begin, naming each other
 * leader          'maintenance-tick' ─► retention.ts: what is outdated (outdated.ts) ─► DropHistory entry
 *                                    └─► listing.ts: its parts ─► report ─► the catalogue of placement
 * every store     room.ts: history takes too much of the disk ─► placement ─► the leaders of its regions
 * ```
 */
import { FULL_RANGE, type KeyRange } from '../../base/key-range.ts';
import type { AdminCommand } from '../../codec/command.ts';
import { type CaptureWish, lacksCommitTs, unionOf, watchedUntilOf } from '../../meta/capture.ts';
import { revisionMs } from '../../meta/revision.ts';
import type { Region } from '../../meta/region.ts';
import { answerAdmin, checkAdmin, proposeAdmin } from '../admin-proposal.ts';
import type { AdminRequest } from '../messages.ts';
import type { Replica } from '../replica.ts';
import { withShortBounds } from './coverage.ts';
import { wishOfStreams } from './due.ts';
import { carryListing } from './listing.ts';
import type { ToldOrders } from './outdated.ts';
import { proposeUpkeep } from './propose.ts';
import { coverageOf, records } from './recorded-ranges.ts';

/**
 * An end that is renewed by less than this share of what is left is not worth an entry, unless the newest one of a quiet
 * region is older than this share of what is kept: positions of readers would grow old with it. Only an entry tells them a
 * time that every later leader knows as well.
 */
const WORTH_RENEWING = 0.25;

/** A region that has this many ranges records all of its keys instead of adding another. */
const RANGES_MAX = 16_384;

function setCapture({ ctx, region }: Replica, wish: CaptureWish, range: KeyRange): AdminCommand {
  const added = (coverageOf(ctx, region)?.ranges ?? 0) < RANGES_MAX ? withShortBounds(range) : FULL_RANGE;
  return {
    type: 'set-capture',
    wish: { ...wish, usesBlocks: true, keepsCommitTs: true },
    ...(!records(ctx, region, range) && { range: added }),
  };
}

/** Makes sure that the region records the range at least as wished. */
export function ensureCapture(
  replica: Replica,
  request: AdminRequest,
  wish: CaptureWish,
  range: KeyRange = FULL_RANGE,
): void {
  const { ctx, region } = replica;
  const refusal = checkAdmin(replica, 'set-capture');
  if (refusal !== undefined) {
    request.respond(refusal);
    return;
  }
  const { capture } = region;
  const wanted = capture === undefined ? wish : unionOf(capture, wish);
  const nowMs = ctx.cluster.nowMs() ?? 0;
  const quietMs = nowMs - revisionMs(replica.storage.applyState.maxRevision);
  const isRecent = capture !== undefined && quietMs < WORTH_RENEWING * capture.retentionMs;
  if (isRecent && !lacksCommitTs(capture) && serves(capture, wanted, nowMs) && records(ctx, region, range)) {
    request.respond({ type: 'ok', regions: [region] });
    return;
  }
  const proposal = proposeAdmin(replica, setCapture(replica, wanted, range), (outcome) =>
    answerAdmin(request, outcome, 'the recording'),
  );
  if (proposal.type === 'refused') {
    request.respond(proposal);
  }
}

export function captureForStreams(replica: Replica, orders: ToldOrders): void {
  const lacking = wishOfStreams(replica, orders);
  if (lacking !== undefined) {
    proposeUpkeep(replica, setCapture(replica, lacking.wish, lacking.range));
  }
}

function serves(now: CaptureWish, wanted: CaptureWish, nowMs: number): boolean {
  const lasts = (untilMs: number, wantedMs: number): boolean =>
    untilMs === wantedMs || (wantedMs !== 0 && wantedMs - untilMs < WORTH_RENEWING * (wantedMs - nowMs));
  return (
    lasts(now.untilMs, wanted.untilMs) &&
    lasts(watchedUntilOf(now), watchedUntilOf(wanted)) &&
    now.keepsPrevious === wanted.keepsPrevious &&
    now.retentionMs === wanted.retentionMs
  );
}

/** The region is recorded in another way from now on. */
export function onCaptureApplied(replica: Replica, region: Region): void {
  carryListing(replica, region);
  replica.region = region;
  replica.ctx.meta.regions.set(replica.regionId, region);
}
