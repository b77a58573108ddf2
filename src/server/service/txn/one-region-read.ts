/** The reads of a transaction that stays within one plain region. `client/txn/one-region.ts` has the whole protocol. */
import { EMPTY_BYTES } from '../../../base/bytes.ts';
import { regionId } from '../../../base/ids.ts';
import { intersectRanges, type KeyRange } from '../../../base/key-range.ts';
import { NO_ITEMS } from '../../../base/short-list.ts';
import { KIB } from '../../../base/units.ts';
import type * as wire from '../../../gen/braid/data/v1/data.ts';
import type { Page } from '../../../kv/region-access.ts';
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
  readonly reply: Partial<wire.TxnReadReply>;
  readonly covered: KeyRange;
  readonly bytes: number;
}

async function readPage(view: ScanView, range: KeyRange, page: wire.TxnPage): Promise<PageRead> {
  const { reverse, limit, keysOnly } = page;
  if (page.counts) {
    const counted = await countNewest(view, range);
    const end = counted.resumeKey.length === 0 ? range.end : counted.resumeKey;
    return { reply: { counted }, covered: { start: range.start, end }, bytes: counted.bytes };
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

export const readInRegion: Handler<'BraidTxnRead'> = (store, request, call, respond, fail) => {
  const { access, backend, cluster } = store;
  const { context = NO_CONTEXT, keys, keysWithoutValues, page, earlier } = request;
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
  if (page === undefined) {
    call.readBytesMax = SPLIT_READ_BYTES;
    access.get(context, call, used, fail, (values) => {
      backend.transactionsOf?.(id)?.note(used.length, used);
      const found = values.map(
        (value, i): wire.Previous => ({
          exists: value !== undefined,
          entry: value && entryOf(EMPTY_BYTES, value, i >= keys.length),
        }),
      );
      answer({ found }, NO_ITEMS);
    });
    return;
  }
  access.read(context, call, { keys: NO_ITEMS, range: rangeOf(page) }, fail, (region) => {
    const range = intersectRanges(rangeOf(page), region.range);
    if (range === undefined) {
      fail(undefined, 'the range has no keys in this region');
      return;
    }
    const read = (view: ScanView): Promise<PageRead> => readPage(view, range, page);
    store.views.use(context, call, region, fail, read, ({ reply, covered, bytes }) => {
      const { entries = NO_ITEMS } = reply;
      backend.noteScanned?.(id, entries, bytes);
      backend.transactionsOf?.(id)?.note(entries.length, NO_ITEMS);
      answer(reply, [covered]);
    });
  });
};
