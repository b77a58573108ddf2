/** Calls of braid.changes.v1.Changes. Bytes are the receiver's own: pages are kept until they are read. */
import { EMPTY_BYTES } from '../../base/bytes.ts';
import type { KeyRange } from '../../base/key-range.ts';
import type { RawChange } from '../../changestream/change.ts';
import type { CaptureTerms, HistoryPart, ReplyOfType } from '../../changestream/history.ts';
import type { ChangePosition } from '../../changestream/index.ts';
import { unaryCall } from '../../rpc/call.ts';
import type { ReplyOf } from '../../rpc/method.ts';
import { ChangeType, changesMethods } from '../../rpc/services/changes.ts';
import { answered, type CallKind } from '../core/call-kind.ts';
import { ownRpc, refusal, wireRange, timestampOf } from '../core/wire.ts';
import { byKey, type OneKey } from '../kv/call-routes.ts';
import { readsOnStream } from './read-stream.ts';

type WireChange = ReplyOf<typeof changesMethods.read>['changes'][number];
type Part = NonNullable<ReplyOf<typeof changesMethods.capture>['part']>;

const TYPES: Readonly<Record<WireChange['type'], RawChange['type']>> = {
  [ChangeType.PUT]: 'put',
  [ChangeType.DELETE]: 'delete',
  [ChangeType.DELETE_RANGE]: 'delete-range',
};

const fromPart = ({ startKey, endKey, openTs, regionId }: Part): HistoryPart => ({
  regionId,
  start: Uint8Array.from(startKey),
  end: Uint8Array.from(endKey),
  openTs: BigInt(openTs),
});

const fromChange = (wire: WireChange): RawChange => ({
  type: TYPES[wire.type],
  key: wire.key,
  value: wire.value,
  end: wire.endKey,
  expireAtMs: wire.expireAtMs === 0 ? undefined : wire.expireAtMs,
  previous: wire.previous,
  existed: wire.existed,
  isExpiry: wire.isExpiry,
  ts: BigInt(wire.ts),
  number: wire.number,
  commitTs: wire.commitTs === undefined ? undefined : BigInt(wire.commitTs),
});

/** Makes the region of the key record its changes. */
export const CAPTURE: CallKind<OneKey & CaptureTerms, ReplyOfType<'captured'>> = {
  ...byKey('data-capture'),
  method: changesMethods.capture.path,
  isWrite: false,
  waitsTogether: true,
  transport: ownRpc(async ({ range, keepsPrevious, retentionMs, forMs }, { channel, context, timeoutMs }) => {
    const request = {
      context,
      keepPrevious: keepsPrevious,
      retentionMs,
      forMs,
      range: range && wireRange(range),
    };
    const reply = await unaryCall(channel, changesMethods.capture, request, { timeoutMs });
    const { part = { startKey: EMPTY_BYTES, endKey: EMPTY_BYTES, openTs: '0', regionId: 0 } } = reply;
    return (
      refusal(reply.regionError, reply.error) ??
      answered({ type: 'captured', part: fromPart(part), ts: BigInt(reply.ts) } as const)
    );
  }),
};

/** The key is the start of the part of the history. */
interface ChangesArgs extends OneKey {
  readonly openTs: bigint;
  readonly after: ChangePosition;
  readonly range: KeyRange;
  waitMs: number;
  readonly pageBytes: number | undefined;
  readonly joinsRounds: boolean;
  readonly onRetry: (cause: unknown) => void;
}

/** Reads the next changes of one part of the history. */
export const READ_CHANGES: CallKind<ChangesArgs, ReplyOfType<'changes' | 'forgotten'>> = {
  ...byKey('data-changes'),
  method: changesMethods.readMany.path,
  isWrite: false,
  isLongPoll: true,
  waitsTogether: true,
  onRetry(args, cause) {
    // The next answer must not wait, because it also tells the reader that the region is back.
    args.waitMs = 0;
    args.onRetry(cause);
  },
  transport: ownRpc(async ({ key, openTs, after, range, waitMs, pageBytes, joinsRounds }, target) => {
    const request = {
      context: target.context,
      startKey: key,
      openTs: String(openTs),
      afterTs: String(after.ts),
      afterNumber: after.number,
      range: wireRange(range),
      waitMs,
      pageBytes,
      joinsRounds,
    };
    const reply = await target.shared(readsOnStream)(request, target.timeoutMs);
    return refusal(reply.regionError, reply.error) ?? answered(changesOf(reply));
  }),
};

function changesOf(reply: ReplyOf<typeof changesMethods.read>): ReplyOfType<'changes' | 'forgotten'> {
  const { closing, next } = reply;
  return reply.isForgotten
    ? { type: 'forgotten' }
    : {
        type: 'changes',
        changes: reply.changes.map(fromChange),
        closing: closing && {
          endTs: BigInt(closing.endTs),
          children: closing.children.map(fromPart),
          parents: closing.parents.map(fromPart),
        },
        throughTs: timestampOf(reply.throughTs),
        watermarkTs: timestampOf(reply.watermarkTs),
        next: next && { ts: BigInt(next.ts), number: next.number },
      };
}

/** Lists the parts of the history that begin in the region of the key. */
export const LIST_PARTS: CallKind<
  OneKey & { readonly range: KeyRange; readonly openTs: bigint | undefined },
  ReplyOfType<'parts'>
> = {
  ...byKey('data-parts'),
  method: changesMethods.listParts.path,
  isWrite: false,
  transport: ownRpc(async ({ key, range, openTs }, { channel, context, timeoutMs }) => {
    const lineageOf = openTs === undefined ? undefined : { startKey: key, openTs: String(openTs) };
    const reply = await unaryCall(
      channel,
      changesMethods.listParts,
      { context, range: wireRange(range), lineageOf },
      { timeoutMs },
    );
    const parts = reply.parts.flatMap(({ part, parents, endTs, forgottenTs, bytes }) =>
      part === undefined
        ? []
        : {
            ...fromPart(part),
            parents: parents.map(fromPart),
            endTs: timestampOf(endTs),
            forgottenTs: timestampOf(forgottenTs),
            bytes,
          },
    );
    return (
      refusal(reply.regionError, reply.error) ??
      answered({ type: 'parts', end: Uint8Array.from(reply.endKey), lagMs: reply.lagMs, parts } as const)
    );
  }),
};

interface CheckArgs extends OneKey {
  /** The end of the range that begins at the key. */
  readonly end: Uint8Array;
  readonly afterTs: bigint;
  readonly throughTs: bigint;
}

/** Asks the region of the key whether its part of a range had no change during a time. */
export const CHECK_UNCHANGED: CallKind<CheckArgs, ReplyOfType<'checked'>> = {
  ...byKey('data-check'),
  method: changesMethods.checkUnchanged.path,
  isWrite: false,
  transport: ownRpc(async ({ key, end, afterTs, throughTs }, { channel, context, timeoutMs }) => {
    const range = { startKey: key, endKey: end };
    const request = { context, range, afterTs: String(afterTs), throughTs: String(throughTs) };
    const reply = await unaryCall(channel, changesMethods.checkUnchanged, request, { timeoutMs });
    return (
      refusal(reply.regionError, reply.error) ??
      answered({ type: 'checked', isUnchanged: reply.isUnchanged, end: Uint8Array.from(reply.endKey) } as const)
    );
  }),
};
