/** Executes SetCapture and DropHistory. */
import { FULL_RANGE, rangesEqual } from '../../base/key-range.ts';
import type { AdminCommand, PartName } from '../../codec/command.ts';
import { isPartial, unionOf } from '../../meta/capture.ts';
import type { Region } from '../../meta/region.ts';
import { nextRevision, revisionBits } from '../../meta/revision.ts';
import { putNormal } from '../../storage/region-records.ts';
import { type AdminResult, type AdminInput, applied, committed } from '../apply/admin-execution.ts';
import { type Applying, durable } from '../apply/waits.ts';
import { openPart, putOpening } from './boundary.ts';
import { forgottenUpTo, isSamePart, openings } from '../../storage/history.ts';
import { putRanges } from './recorded-ranges.ts';

/** Begins to record, or records in another way. */
export function execSetCapture(
  input: AdminInput,
  { wish, range }: Extract<AdminCommand, { type: 'set-capture' }>,
): AdminResult {
  const { region: before, batch, applyState, stamp } = input;
  const revision = nextRevision(applyState.maxRevision, stamp?.nowMs);
  const { capture } = before;
  const addsRange =
    range !== undefined && (capture === undefined ? !rangesEqual(range, FULL_RANGE) : isPartial(capture));
  const rangeRecords = addsRange ? (capture?.rangeRecords ?? 0) + 1 : capture?.rangeRecords;
  // Two who ask at once know nothing of each other: both get what they want.
  const region: Region = {
    ...before,
    capture: {
      ...(capture === undefined ? wish : unionOf(capture, wish)),
      openTs: capture?.openTs ?? revisionBits(revision),
      ...(rangeRecords !== undefined && { rangeRecords }),
    },
  };
  putNormal(batch, region);
  if (capture === undefined) {
    putOpening(batch, region, []);
  }
  if (addsRange) {
    putRanges(batch, region, [{ sinceTs: capture === undefined ? 0n : revisionBits(revision), ranges: [range] }]);
  }
  return applied(input, { ...committed(input, revision), region, result: { type: 'set-capture', region } });
}

/**
 * Forgets history: parts that are dropped cannot be opened any more, whatever of them is still on the disk, and where only
 * the oldest changes go, a mark says so. Deleting them takes its time and is a job of its own.
 */
export function* execDropHistory(
  input: AdminInput,
  { ends, dropped, shortened }: Extract<AdminCommand, { type: 'drop-history' }>,
): Applying<AdminResult> {
  yield* durable(input);
  const { ctx, region: before, batch } = input;
  const { capture: _, ...unrecorded } = before;
  if (ends && !isOver(before, dropped, input.stamp?.nowMs ?? 0)) {
    return applied(input, {});
  }
  const region = ends ? unrecorded : before;
  if (ends) {
    putNormal(batch, region);
  }
  dropped.forEach((part) => openings.delete(batch, part));
  // Leaders differ a little in what time it is. What is deleted already stays forgotten.
  const shorter = shortened.filter(
    (part) =>
      openings.read(ctx.engine, part) !== undefined && part.upToTs > (forgottenUpTo.read(ctx.engine, part) ?? 0n),
  );
  shorter.forEach((part) => forgottenUpTo.put(batch, part, part.upToTs));
  return applied(input, {
    region,
    result: { type: 'drop-history', region, dropped, shortened: shorter },
  });
}

/** The data change in a way that no entry tells: whoever has read before is told of a gap, and reads them anew. */
export function breakHistory(input: AdminInput): Pick<AdminInput, 'applyState'> {
  const { region, batch, applyState } = input;
  const part = openPart(region);
  if (part === undefined) {
    return { applyState };
  }
  const revision = nextRevision(applyState.maxRevision, 0);
  forgottenUpTo.put(batch, part, revisionBits(revision));
  return committed(input, revision);
}

/** Whether nobody wants the recording any more. It may have been renewed, or begun anew, since the leader looked. */
function isOver(region: Region, dropped: readonly PartName[], nowMs: number): boolean {
  const { capture } = region;
  const open = openPart(region);
  return (
    capture !== undefined &&
    capture.untilMs !== 0 &&
    capture.untilMs <= nowMs &&
    open !== undefined &&
    dropped.some((part) => isSamePart(part, open))
  );
}
