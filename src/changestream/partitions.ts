/** The partitions of a stream one by one, for consumers that share them among themselves. */
import { EMPTY_BYTES } from '../base/bytes.ts';
import { intersectRanges, isCovered } from '../base/key-range.ts';
import { STREAM_GRACE_MS } from '../meta/capture.ts';
import { laterTs } from '../meta/timestamp.ts';
import { behind, type ChangePosition, clip, type RawChange } from './change.ts';
import { type HistoryAccess, type HistoryPart, tokenOf } from './history.ts';
import { type Child, childrenIn, findBeginning, type LayoutContext } from './layout.ts';
import { throughTs as wholeTsOf } from './position.ts';
import { areUnchanged, outside } from './recovery.ts';
import type { ChangeSource, Partition, PartitionStart, StreamInfo } from './source.ts';

const partitionOf = (part: HistoryPart): Partition => ({
  token: tokenOf(part),
  start: part.start,
  end: part.end,
  openTs: part.openTs,
});

const startOf = (child: Child): PartitionStart => ({
  partition: partitionOf(child),
  after: behind(child.openTs),
  parents: child.parents.map(tokenOf),
});

/** Stores hear of a stream with their next report; whoever needs it at once asks its regions to record. */
export const layoutOf = (
  access: HistoryAccess,
  { range, values }: StreamInfo,
  signal?: AbortSignal,
): LayoutContext => ({
  access,
  range,
  terms: {
    range,
    keepsPrevious: values === 'old+new',
    retentionMs: STREAM_GRACE_MS,
    forMs: STREAM_GRACE_MS,
  },
  signal,
});

/** A region records what any of its readers wants. */
function asShown(recorded: readonly RawChange[], { range, values }: StreamInfo): readonly RawChange[] {
  const changes = recorded.flatMap((change) => clip(change, range) ?? []);
  return values === 'old+new'
    ? changes
    : changes.map((change) => ({
        ...change,
        previous: undefined,
        value: values === 'keys' ? EMPTY_BYTES : change.value,
      }));
}

export const partitionReader = (
  access: HistoryAccess,
): Required<Pick<ChangeSource, 'roots' | 'read' | 'skipsNothing'>> => ({
  async roots(stream, from) {
    const found = await findBeginning(layoutOf(access, stream), from);
    return found === 'gap'
      ? found
      : [
          ...found.reached.map((part) => ({ partition: partitionOf(part), after: part.after, parents: [] })),
          ...found.waiting.map(startOf),
        ];
  },

  async skipsNothing(stream, partition, after, roots) {
    const range = intersectRanges(partition, stream.range) ?? partition;
    const retained = roots.map((root) => root.partition);
    const skipped = roots.flatMap((root) => {
      // The changes of a key are retained from the oldest partition that has it.
      const older = retained.filter(({ openTs }) => openTs < root.partition.openTs);
      return outside(root.partition, older)
        .flatMap((keys) => intersectRanges(keys, range) ?? [])
        .map((keys) => ({ ...keys, ts: wholeTsOf({ after }), untilTs: root.after.ts }));
    });
    return isCovered(range, retained) && (await areUnchanged(layoutOf(access, stream), skipped));
  },

  async read(stream, partition, after, { waitMs, signal }) {
    let changes: readonly RawChange[] = [];
    // Stores cut pages by size, also inside a commit.
    for (let from: ChangePosition = after; ;) {
      const page = await access.page(partition, from, changes.length === 0 ? waitMs : 0, {
        range: stream.range,
        signal,
      });
      if (page.type === 'forgotten') {
        return { type: 'gap' };
      }
      const { closing, throughTs, watermarkTs = 0n } = page;
      changes = [...changes, ...page.changes];
      from = page.next ?? changes.at(-1) ?? from;
      const lastTs = from.ts;
      // A page that holds only changes of other keys moves the position, too.
      const passedTs = changes.length === 0 && lastTs > after.ts + 1n ? lastTs - 1n : undefined;
      const wholeTs =
        closing?.endTs ??
        (throughTs === undefined
          ? (changes.findLast(({ ts }) => ts < lastTs)?.ts ?? passedTs)
          : laterTs(throughTs, lastTs));
      if (wholeTs !== undefined) {
        const ts = laterTs(wholeTs, after.ts);
        return {
          type: 'changes',
          changes: asShown(
            changes.filter((change) => change.ts <= ts),
            stream,
          ),
          after: behind(ts),
          watermark: laterTs(ts, watermarkTs),
          children: closing === undefined ? undefined : childrenIn(stream.range, closing).map(startOf),
        };
      }
    }
  },
});
