/** The data service of a fake store: revisions and expiry to the millisecond over the data of the fake cluster. */
import { equalBytes } from '../../../src/base/bytes.ts';
import type { KeyMap } from '../../../src/base/key-map.ts';
import { type KeyRange, intersectRanges, rangeContains, rangeCovers } from '../../../src/base/key-range.ts';
import type { Condition, Entry, WriteOp } from '../../../src/gen/braid/data/v1/data.ts';
import type { Context } from '../../../src/gen/kvrpcpb.ts';
import { RpcError, RpcStatus, type ServiceTable } from '../../../src/env/net.ts';
import { ServiceBuilder } from '../../../src/rpc/service-builder.ts';
import { changesMethods } from '../../../src/rpc/services/changes.ts';
import { dataMethods } from '../../../src/rpc/services/data.ts';
import type { Interference, WireError } from './fake-cluster.ts';

export interface Stored {
  readonly value: Uint8Array;
  /** What a raw call asked for, 0 = never. */
  readonly ttlSeconds: number;
  readonly expireAtMs: number;
  /** 0 = written before revisions existed. */
  readonly revision: bigint;
}

export interface FakeDataOptions {
  readonly data: KeyMap<Stored>;
  readonly judge: (kind: string, context: Context | undefined, key: Uint8Array) => Interference;
  readonly refusal: (what: Interference) => Promise<{ regionError?: WireError; error?: string }>;
  readonly rangeOf: (regionId: number) => KeyRange;
  readonly nowMs: () => number;
  readonly nextRevision: () => bigint;
  /** Entries in one page of a stream. */
  readonly pageEntries: () => number;
  /** Runs something behind what was sent before. */
  readonly later: (fn: () => void) => void;
}

const NOTHING = new Uint8Array(0);

export function fakeDataService(options: FakeDataOptions): ServiceTable {
  const { data, judge, refusal, rangeOf, nowMs, nextRevision, pageEntries, later } = options;
  const live = (key: Uint8Array): Stored | undefined => {
    const found = data.get(key);
    return found === undefined || (found.expireAtMs !== 0 && found.expireAtMs <= nowMs()) ? undefined : found;
  };
  const entryOf = (key: Uint8Array, { value, expireAtMs, revision }: Stored): Entry => ({
    key,
    value,
    expireAtMs,
    revision: String(revision),
  });
  const holds = (condition: Condition['is'], found: Stored | undefined): boolean => {
    switch (condition?.$case) {
      case undefined:
        return true;
      case 'absent':
        return found === undefined;
      case 'present':
        return found !== undefined;
      case 'revision':
        return found !== undefined && String(found.revision) === condition.value;
      case 'value':
        return found !== undefined && equalBytes(found.value, condition.value);
    }
  };
  const apply = (op: WriteOp, revision: bigint): void => {
    if (op.delete) {
      data.delete(op.key);
      return;
    }
    const expireAtMs = op.ttlMs > 0 ? nowMs() + op.ttlMs : op.expireAtMs;
    data.set(new Uint8Array(op.key), { value: new Uint8Array(op.value), ttlSeconds: 0, expireAtMs, revision });
  };
  return (
    new ServiceBuilder()
      .unary(dataMethods.get, async ({ context, keys }) => {
        const what = judge('DataGet', context, keys[0] ?? rangeOf(context?.regionId ?? 0).start);
        if (what !== 'serve') {
          return { entries: [], nowMs: 0, error: '', ...(await refusal(what)) };
        }
        const entries = keys.flatMap((key) => {
          const found = live(key);
          return found === undefined ? [] : [entryOf(key, found)];
        });
        return { entries, nowMs: nowMs(), error: '' };
      })
      .unary(dataMethods.write, async ({ context, ops }) => {
        const what = judge('DataWrite', context, (ops[0] as WriteOp).key);
        const nothing = { written: false, revision: '0', previous: [], error: '' };
        if (what !== 'serve' && what !== 'serve-silently') {
          return { ...nothing, ...(await refusal(what)) };
        }
        const range = rangeOf(context?.regionId ?? 0);
        if (ops.some(({ key }) => !rangeContains(range, key))) {
          throw new Error('a write left its region');
        }
        const previous = ops
          .filter(({ condition }) => condition !== undefined)
          .map(({ key }) => {
            const found = live(key);
            return found === undefined ? { exists: false } : { exists: true, entry: entryOf(key, found) };
          });
        if (!ops.every(({ key, condition }) => holds(condition?.is, live(key)))) {
          return { ...nothing, previous };
        }
        const revision = nextRevision();
        for (const op of ops) {
          apply(op, revision);
        }
        return what === 'serve-silently'
          ? new Promise<never>(() => undefined)
          : { written: true, revision: String(revision), previous, error: '' };
      })
      .unary(dataMethods.deleteRange, async ({ context, startKey, endKey }) => {
        const what = judge('DataDeleteRange', context, startKey);
        if (what !== 'serve') {
          return { written: false, previous: [], revision: '0', error: '', ...(await refusal(what)) };
        }
        const range = { start: startKey, end: endKey };
        if (!rangeCovers(rangeOf(context?.regionId ?? 0), range)) {
          throw new Error('the range to delete leaves the region');
        }
        const keys = [...data.entries()].map(([key]) => key).filter((key) => rangeContains(range, key));
        keys.forEach((key) => data.delete(key));
        return {
          written: true,
          previous: [],
          revision: String(nextRevision()),
          error: '',
          deleted: { resumeKey: NOTHING, keys: keys.length },
        };
      })
      .unary(changesMethods.capture, async ({ context }) => {
        const { start, end } = rangeOf(context?.regionId ?? 0);
        return {
          part: { startKey: start, endKey: end, openTs: '1', regionId: 1 },
          ts: String(nextRevision()),
          error: '',
        };
      })
      // Nothing changes here: the answer is held back.
      .stream(changesMethods.readMany, () => undefined)
      .stream(dataMethods.scan, (stream) => {
        stream.onMessage = ({ context, startKey, endKey, limit, reverse, keysOnly }) => {
          const what = judge('DataScan', context, reverse ? endKey : startKey);
          const empty = {
            entries: [],
            nowMs: nowMs(),
            startKey: NOTHING,
            endKey: NOTHING,
            done: false,
            error: '',
            revision: '0',
          };
          if (what === 'break') {
            stream.cancel(RpcStatus.UNAVAILABLE, 'connection reset');
            return;
          }
          if (typeof what === 'object') {
            void refusal(what).then((refused) => {
              stream.send({ ...empty, done: true, ...refused });
              stream.end();
            });
            return;
          }
          if (what !== 'serve' && what !== 'serve-and-break') {
            return;
          }
          const range = intersectRanges({ start: startKey, end: endKey }, rangeOf(context?.regionId ?? 0));
          if (range === undefined) {
            throw new RpcError(RpcStatus.INTERNAL, 'a scan left its region');
          }
          const found = [...data.entries()].filter(([key]) => rangeContains(range, key) && live(key) !== undefined);
          const ordered = (reverse ? found.reverse() : found).slice(0, limit === 0 ? undefined : limit);
          const entries = ordered.map(([key, stored]) =>
            entryOf(key, keysOnly ? { ...stored, value: NOTHING } : stored),
          );
          const size = pageEntries();
          for (let at = 0; at === 0 || at < entries.length; at += size) {
            const isLast = at + size >= entries.length;
            if (isLast && what === 'serve-and-break') {
              later(() => stream.cancel(RpcStatus.UNAVAILABLE, 'connection reset'));
              return;
            }
            stream.send({
              ...empty,
              entries: entries.slice(at, at + size),
              ...(at === 0 ? { startKey: range.start, endKey: range.end } : {}),
              done: isLast,
            });
          }
          stream.end();
        };
      })
      .build()
  );
}
