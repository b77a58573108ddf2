/** The calls of braid's own data service, whose entries have revisions and expire to the millisecond. */
import { EMPTY_BYTES, equalBytes } from '../../base/bytes.ts';
import { unaryCall } from '../../rpc/call.ts';
import type { ReplyOf, RequestOf } from '../../rpc/method.ts';
import { type CountedPage, dataMethods } from '../../rpc/services/data.ts';
import { keyText } from '../core/call.ts';
import { answered, type CallKind, type Target, type WireContext } from '../core/call-kind.ts';
import { SCAN_PAGE_BYTES_TARGET } from '../core/defaults.ts';
import { batched, owned, ownRpc, partInRegion, refusal, timestampOf } from '../core/wire.ts';
import {
  BY_SCAN,
  byKey,
  byKeys,
  byRange,
  byWrites,
  type Keys,
  type OneKey,
  type Range,
  type ScanArgs,
} from './call-routes.ts';
import { EntryStream, type ScanPage, storedEntryOf } from './entry-stream.ts';
import type { DataWrite, StoredEntry, WriteCondition } from './records.ts';

type WriteOp = RequestOf<typeof dataMethods.write>['ops'][number];
type Condition = NonNullable<WriteOp['condition']>;

export interface Records {
  readonly entries: readonly StoredEntry[];
  /** The cluster time, if the store knows it. */
  readonly nowMs: number | undefined;
}

export interface Written {
  /** It is false if a condition did not hold. */
  readonly written: boolean;
  readonly revision: bigint | undefined;
  /** The previous values of the keys that had a condition, in their order. After a write, only {@link SWAP} is sure to have them. */
  readonly previous: readonly (StoredEntry | undefined)[];
}

export const DATA_GET: CallKind<Keys, Records> = {
  ...byKeys(({ keys }) =>
    keys.length === 1 ? `get of ${keyText(keys[0] as Uint8Array)}` : `getMany of ${keys.length} keys`,
  ),
  method: dataMethods.get.path,
  isWrite: false,
  ...batched('BraidGet', ({ keys }: Keys, context) => ({ context, keys: [...keys] }), recordsOf),
};

/** Asks the region of a key for the cluster time. It reads no key, so a user needs no right to it. */
export const GET_TIME: CallKind<Keys, Records> = {
  ...byKeys(() => 'read of the cluster time'),
  method: dataMethods.get.path,
  isWrite: false,
  ...batched('BraidGet', (_: Keys, context) => ({ context, keys: [] }), recordsOf),
};

const withoutValue = ({ key }: OneKey, context: WireContext) => ({ context, keys: [key], keysOnly: true });

/** A store that has started without PD gives an earlier time, so the remaining TTL is then an upper bound. */
export const GET_EXPIRY: CallKind<OneKey, Records> = {
  ...byKey('ttl'),
  method: dataMethods.get.path,
  isWrite: false,
  ...batched('BraidGet', withoutValue, (reply) => recordsOf({ ...reply, nowMs: reply.passedMs ?? reply.nowMs })),
};

export const HAS: CallKind<OneKey, boolean> = {
  ...byKey('has'),
  method: dataMethods.get.path,
  isWrite: false,
  ...batched('BraidGet', withoutValue, ({ entries }) => entries.length > 0),
};

function recordsOf({ entries, nowMs }: ReplyOf<typeof dataMethods.get>): Records {
  return { entries: entries.map((entry) => storedEntryOf(entry, owned)), nowMs: known(nowMs) };
}

/** Either all of the writes happen, or none does. */
export const DATA_WRITE: CallKind<readonly DataWrite[], Written> = {
  ...byWrites<readonly DataWrite[]>(
    (ops) => ops,
    (ops) => (ops.length === 1 ? `write of ${keyText((ops[0] as DataWrite).key)}` : `write of ${ops.length} entries`),
  ),
  method: dataMethods.write.path,
  isWrite: true,
  recover: (_, write) => answered({ written: true, revision: timestampOf(write.revision), previous: [] }),
  ...batched(
    'BraidWrite',
    (ops: readonly DataWrite[], context) => ({ context, ops: ops.map(toWire) }),
    (reply) => ({
      written: reply.written,
      revision: timestampOf(reply.revision),
      previous: reply.previous.map(({ exists, entry }) =>
        exists && entry !== undefined ? storedEntryOf(entry, owned) : undefined,
      ),
    }),
  ),
};

/** One conditional write whose caller also needs the value that it has replaced. */
export const SWAP: CallKind<readonly [DataWrite], Written> = {
  ...(DATA_WRITE as CallKind<readonly [DataWrite], Written>),
  needsPrevious: true,
  recover: ([{ condition }], write) =>
    write.previous === undefined && condition?.type !== 'absent'
      ? undefined
      : answered({
          written: true,
          revision: timestampOf(write.revision),
          previous: [write.previous && storedEntryOf(write.previous, owned)],
        }),
};

type AdjustArgs = Omit<RequestOf<typeof dataMethods.adjust>, 'context'>;
type Adjusted = ReplyOf<typeof dataMethods.adjust>;

export const ADJUST: CallKind<AdjustArgs, Adjusted> = {
  ...byKey('adjust'),
  describe: ({ key, by }) => `${by === undefined ? 'touch' : 'increment'} of ${keyText(key)}`,
  method: dataMethods.adjust.path,
  isWrite: true,
  recover: (_, { count, revision }) => answered({ error: '', unchanged: '', count, revision }),
  ...batched(
    'BraidAdjust',
    ({ key, by, ttlMs }: AdjustArgs, context) => ({ context, key, by, ttlMs }),
    (reply) => reply,
  ),
};

type CountArgs = Range & { readonly ts: bigint; readonly isOptional?: true | undefined };

export const COUNT: CallKind<CountArgs, CountedPage | undefined> = {
  ...byRange('count'),
  method: '/braid.data.v1/count',
  isWrite: false,
  ...batched(
    'BraidCount',
    ({ range, ts, isOptional }: CountArgs, context, regionRange) => {
      const { start, end } = partInRegion(range, regionRange);
      return { context, startKey: start, endKey: end, ts: String(ts), isOptional };
    },
    ({ page }) => page,
  ),
};

export interface DeletionStep {
  readonly revision: bigint | undefined;
  /** Where the region's part of the range continues, or undefined if all of that part was deleted. */
  readonly resumeKey: Uint8Array | undefined;
  /** Undefined if the answer was lost, and the outcome was recovered. */
  readonly keys: number | undefined;
}

/** A step takes a region some tens of milliseconds. */
const DELETION_STEP_KEYS = 8192;

/** Deletes the first keys of one region's part of the range. */
export const DATA_DELETE_RANGE: CallKind<Range, DeletionStep> = {
  ...byRange('deleteRange'),
  method: dataMethods.deleteRange.path,
  isWrite: true,
  recover: ({ range }, { endKey, ...write }, regionRange) => {
    if (endKey === undefined) {
      return undefined;
    }
    const isWhole = equalBytes(endKey, partInRegion(range, regionRange).end);
    return answered({
      revision: timestampOf(write.revision),
      resumeKey: isWhole ? undefined : owned(endKey),
      keys: undefined,
    });
  },
  transport: ownRpc(async ({ range }, { channel, context, regionRange, timeoutMs }) => {
    const { start, end } = partInRegion(range, regionRange);
    const request = { context, startKey: start, endKey: end, keysMax: DELETION_STEP_KEYS, wholeEndKey: range.end };
    const reply = await unaryCall(channel, dataMethods.deleteRange, request, { timeoutMs });
    const { resumeKey = EMPTY_BYTES, keys } = reply.deleted ?? {};
    return (
      refusal(reply.regionError, reply.error) ??
      answered({
        revision: timestampOf(reply.revision),
        resumeKey: resumeKey.length === 0 ? undefined : owned(resumeKey),
        keys,
      })
    );
  }),
};

interface ScannedRecords extends Records {
  /** The region may have further entries, although there are fewer than the limit. */
  readonly isCut: boolean;
}

/** Reads a stream to its end, or until it has the bytes of one page. */
export const DATA_SCAN: CallKind<ScanArgs, ScannedRecords> = {
  ...BY_SCAN,
  method: dataMethods.scan.path,
  isWrite: false,
  transport: ownRpc<ScanArgs, ScannedRecords>(async (args, target) => {
    const { clock, timeoutMs } = target;
    const stream = openScan(args, target);
    const dueMs = clock.monoMs() + timeoutMs;
    const entries: StoredEntry[] = [];
    let nowMs: number | undefined;
    let bytes = 0;
    for (;;) {
      const page = await stream.next(Math.max(1, dueMs - clock.monoMs()));
      if (page === undefined) {
        return answered({ entries, nowMs, isCut: false });
      }
      const refused = refusal(page.regionError, page.error);
      if (refused !== undefined) {
        stream.close();
        return refused;
      }
      nowMs ??= known(page.nowMs);
      entries.push(...page.entries.map((entry) => storedEntryOf(entry, owned)));
      bytes += page.entries.reduce((sum, { key, value }) => sum + key.length + value.length, 0);
      if (bytes > SCAN_PAGE_BYTES_TARGET && !page.done) {
        stream.close();
        return answered({ entries, nowMs, isCut: true });
      }
    }
  }),
};

type ReadArgs = Range & Pick<ScanArgs, 'keysOnly' | 'limit'>;
type OpenStream = { readonly stream: EntryStream; readonly first: ScanPage };

/** Opens a stream of one region's part of the range, as of one moment. The caller must read it to its end or close it. */
export const DATA_READ: CallKind<ReadArgs, OpenStream> = {
  ...byRange('read of a region'),
  method: dataMethods.scan.path,
  isWrite: false,
  transport: {
    ...ownRpc<ReadArgs, OpenStream>(async (args, target) => {
      const stream = openScan({ ...args, reverse: false }, target);
      // The first page shows whether the store serves the region at all.
      const first = (await stream.next(target.timeoutMs)) as ScanPage;
      const refused = refusal(first.regionError, first.error);
      if (refused !== undefined) {
        stream.close();
      }
      return refused ?? answered({ stream, first });
    }),
    discard: ({ stream }) => stream.close(),
  },
};

function openScan(
  { range, limit, reverse, keysOnly, openedAt }: ScanArgs,
  { channel, clock, context, regionRange }: Target,
): EntryStream {
  const { start, end } = partInRegion(range, regionRange);
  return new EntryStream(channel, clock, {
    context,
    startKey: start,
    endKey: end,
    limit,
    reverse,
    keysOnly,
    openedAtVersion: openedAt,
  });
}

/** 0 stands for a time that the store does not know. */
const known = (nowMs: number): number | undefined => (nowMs === 0 ? undefined : nowMs);

export const toWire = ({ key, value, ttlMs, expireAtMs, condition }: DataWrite): WriteOp => ({
  key,
  delete: value === undefined,
  value: value ?? EMPTY_BYTES,
  ttlMs: ttlMs ?? 0,
  expireAtMs: expireAtMs ?? 0,
  ...(condition === undefined ? {} : { condition: conditionToWire(condition) }),
});

export function conditionToWire(condition: WriteCondition): Condition {
  switch (condition.type) {
    case 'revision':
      return { is: { $case: 'revision', value: String(condition.revision) } };
    case 'value':
      return { is: { $case: 'value', value: condition.value } };
    case 'absent':
      return { is: { $case: 'absent', value: true } };
  }
}
