/** The reads of a transaction that stays within one plain region. `client/txn/one-region.ts` has the whole protocol. */
import { compareBytes, EMPTY_BYTES } from '../../../base/bytes.ts';
import { regionId } from '../../../base/ids.ts';
import { compareEnds, intersectRanges, type KeyRange } from '../../../base/key-range.ts';
import { NO_ITEMS } from '../../../base/short-list.ts';
import { KIB } from '../../../base/units.ts';
import type * as wire from '../../../gen/braid/data/v1/data.ts';
import type { Page } from '../../../kv/region-access.ts';
import type { MeteredEngine } from '../../../storage/metered-engine.ts';
import { MORE_PAGES_MAX } from '../../../meta/txn.ts';
import { keepsOldValues } from '../../../region/maintenance/room.ts';
import type { EarlierReads } from '../../../region/messages.ts';
import { SPLIT_READ_BYTES } from '../../callers/client.ts';
import type { Handler } from '../call.ts';
import { rangeOf } from '../changes-wire.ts';
import { countNewest } from '../count-call.ts';
import { entryOf } from '../data-calls.ts';
import type { ScanView } from '../raw/scan-views.ts';
import { NO_CONTEXT } from '../request-context.ts';

export const NOT_READ: wire.TxnReadReply = {
  error: '',
  obstacle: '',
  found: [],
  revision: '0',
  memory: 0,
  checksRanges: true,
  fitsEarlier: false,
  earlierHolds: false,
  entries: [],
  morePages: [],
};

export const earlierReadsOf = (earlier: wire.EarlierReads, optionalChecks?: number): EarlierReads => ({
  memory: earlier.memory,
  revision: BigInt(earlier.revision),
  ts: BigInt(earlier.ts),
  ranges: earlier.ranges.length === 0 ? NO_ITEMS : earlier.ranges.map(rangeOf),
  optionalChecks,
});

/** A page of small entries takes several steps of the view, which saves round trips in a long scan. */
const STEPS_MAX = 4;
const MORE_BYTES_MAX: number = 512 * KIB;

interface PageRead {
  readonly reply: wire.TxnPageReply;
  readonly covered: KeyRange;
  readonly bytes: number;
}

async function readPage(view: ScanView, range: KeyRange, page: wire.TxnPage): Promise<PageRead> {
  const { reverse, limit, keysOnly } = page;
  if (page.counts) {
    const counted = await countNewest(view, range);
    const end = counted.resumeKey.length === 0 ? range.end : counted.resumeKey;
    return { reply: { entries: [], counted }, covered: { start: range.start, end }, bytes: counted.bytes };
  }
  const wanted = Math.max(1, limit);
  const step = (part: KeyRange, count: number): Promise<Page<wire.Entry>> =>
    view.read(part, reverse, count, true, (key, value) => entryOf(key, value, keysOnly));
  let { entries, rest, bytes } = await step(range, wanted);
  for (
    let steps = 1;
    steps < STEPS_MAX && rest !== undefined && entries.length < wanted && bytes < MORE_BYTES_MAX;
    steps++
  ) {
    const next = await step(rest, wanted - entries.length);
    [entries, rest, bytes] = [entries.concat(next.entries), next.rest, bytes + next.bytes];
  }
  const resumeKey = reverse ? rest?.end : rest?.start;
  const covered = { ...range, ...(resumeKey && (reverse ? { start: resumeKey } : { end: resumeKey })) };
  return { reply: { entries, resumeKey }, covered, bytes };
}

/** Reads the first pages that are in the region, until the reply is large. */
async function readPages(
  view: ScanView,
  engine: MeteredEngine,
  region: KeyRange,
  pages: readonly wire.TxnPage[],
): Promise<PageRead[]> {
  const reads: PageRead[] = [];
  for (const page of pages) {
    const range = intersectRanges(rangeOf(page), region);
    const { heldBytes } = engine;
    if (range === undefined || (reads.length > 0 && heldBytes >= MORE_BYTES_MAX)) {
      break;
    }
    // A count releases the memory of what it has read, but the earlier parts of the reply still need theirs.
    engine.pin(heldBytes);
    reads.push(await readPage(view, range, page));
    engine.pin(-heldBytes);
  }
  return reads;
}

const spanning = (a: KeyRange, b: KeyRange): KeyRange => ({
  start: compareBytes(a.start, b.start) <= 0 ? a.start : b.start,
  end: compareEnds(a.end, b.end) >= 0 ? a.end : b.end,
});

const coveredRanges = (reads: readonly PageRead[]): KeyRange[] => reads.map(({ covered }) => covered);
const repliesOf = (reads: readonly PageRead[]): wire.TxnPageReply[] => reads.map(({ reply }) => reply);

export const readInRegion: Handler<'BraidTxnRead'> = (store, request, call, respond, fail) => {
  const { access, backend, cluster } = store;
  const { context = NO_CONTEXT, keys, keysWithoutValues, page, earlier } = request;
  const morePages = request.morePages.slice(0, MORE_PAGES_MAX);
  const id = regionId(context.regionId);
  const known = backend.regionById(id);
  if (known !== undefined && known.epoch.version === context.regionEpoch?.version && keepsOldValues(known)) {
    respond({ ...NOT_READ, obstacle: 'versioned' });
    return;
  }
  // The memory and the revision are taken first, so the read shows every write up to it, and the memory has all later ones.
  const memory = backend.rememberWrites?.(id)?.id ?? 0;
  const revision = String(backend.newestRevision?.(id) ?? 0n);
  const used = [...keys, ...keysWithoutValues];
  const answer = (result: Partial<wire.TxnReadReply>, ranges: readonly KeyRange[]): void => {
    const reply = { ...NOT_READ, revision, memory, ...result };
    const present = earlier && backend.writeMemory?.(id);
    if (earlier !== undefined && present !== undefined) {
      const reads = earlierReadsOf(earlier);
      reply.fitsEarlier = present.isUnchanged({ ...reads, ranges }, used);
      const { keys: earlierKeys, firstExpiryMs } = earlier;
      const isInTime = firstExpiryMs === 0 || (cluster.nowMs() ?? Infinity) < firstExpiryMs;
      reply.earlierHolds = isInTime && present.isUnwritten(reads, earlierKeys);
    }
    respond(reply);
  };
  // All pages come from one view of the engine.
  const withPages = (pages: readonly wire.TxnPage[], done: (reads: readonly PageRead[]) => void): void =>
    access.read(context, call, { keys: NO_ITEMS, range: pages.map(rangeOf).reduce(spanning) }, fail, (region) => {
      const read = (view: ScanView): Promise<PageRead[]> => readPages(view, call.engine, region.range, pages);
      store.views.use(context, call, region, fail, read, (reads) => {
        for (const { reply, bytes } of reads) {
          backend.noteScanned?.(id, reply.entries, bytes);
          backend.transactionsOf?.(id)?.note(reply.entries.length, NO_ITEMS);
        }
        done(reads);
      });
    });
  if (page !== undefined) {
    withPages([page, ...morePages], (reads) => {
      const [first, ...others] = repliesOf(reads);
      return first === undefined
        ? fail(undefined, 'the range has no keys in this region')
        : answer({ ...first, morePages: others }, coveredRanges(reads));
    });
    return;
  }
  call.readBytesMax = SPLIT_READ_BYTES;
  access.get(context, call, used, fail, (values) => {
    backend.transactionsOf?.(id)?.note(used.length, used);
    const found = values.map(
      (value, i): wire.Previous => ({
        exists: value !== undefined,
        entry: value && entryOf(EMPTY_BYTES, value, i >= keys.length),
      }),
    );
    if (morePages.length === 0 || memory === 0 || call.engine.heldBytes >= MORE_BYTES_MAX) {
      answer({ found }, NO_ITEMS);
      return;
    }
    withPages(morePages, (reads) => {
      // The pages belong to the state of the keys if nothing in them was written or has expired since before the keys were read.
      const since = { memory, revision: BigInt(revision), ts: 0n, ranges: coveredRanges(reads) };
      const fitting = backend.writeMemory?.(id)?.isUnchanged(since, NO_ITEMS) === true ? reads : NO_ITEMS;
      answer({ found, morePages: repliesOf(fitting) }, coveredRanges(fitting));
    });
  });
};
