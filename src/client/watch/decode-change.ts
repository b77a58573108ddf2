/** Changes as users see them: keys and values through the codecs of their view. */
import { copyBytes, EMPTY_BYTES, startsWith } from '../../base/bytes.ts';
import type { KeyRange } from '../../base/key-range.ts';
import type { RawChange } from '../../changestream/change.ts';
import { briefOf, CodecError } from '../core/errors.ts';
import type { Codec } from '../kv/codecs.ts';
import { decodeKey, decodeValue, type EntryCodecs, ownKey } from '../kv/entry-codec.ts';
import type { BadEntry } from '../kv/kv-types.ts';

export interface ChangeBase<K> {
  readonly key: K;
  /** A number that increases with every change of the key. All changes of one commit share it. */
  readonly revision: bigint;
  /** The number of the change within its commit. */
  readonly sequence: number;
  /** The token of the partition that recorded the change. It is empty for the entries of an initial scan. */
  readonly partition: string;
  /** The timestamp that all changes of a transaction share. Plain writes have one only while their region is used by transactions. */
  readonly commitTs?: bigint;
}

export type Change<K, V> = ChangeContent<K, V> & {
  /** Pass it as `from` to resume after this change. It is undefined for the entries of an initial scan. */
  readonly position: string | undefined;
};

export type ChangeContent<K, V> =
  | (ChangeBase<K> & {
      readonly type: 'put';
      readonly value: V;
      /** When the entry expires, in Unix milliseconds of cluster time, or undefined if it never expires. */
      readonly expiresAt: number | undefined;
      /** The replaced value, if there was one. It needs the option `previous`, or a stream that keeps old values. */
      readonly previous: V | undefined;
      /** Whether the key had a value before. */
      readonly existed: boolean;
      /** Whether this is an entry of the initial scan, and not a write. */
      readonly isInitial: boolean;
    })
  | (ChangeBase<K> & {
      readonly type: 'delete';
      readonly previous: V | undefined;
      /** `ttl` means that the entry has expired. */
      readonly cause: 'client' | 'ttl';
    })
  /** All keys from `key` up to, but not including, `end`. An empty `end` is the end of the view. */
  | (ChangeBase<RangeBound<K>> & {
      readonly type: 'deleteRange';
      readonly end: RangeBound<K>;
      /** The same bounds as bytes without the prefix of the view, as `scan` and `deleteRange` take them. */
      readonly range: KeyRange;
    });

/** A bound of a range need not be a valid key. It is undefined if the key codec cannot decode it. */
export type RangeBound<K> = K extends Uint8Array ? K : K | undefined;

function decodeBound<K>(codec: Codec<K>, bound: Uint8Array): RangeBound<K> {
  try {
    return codec.decode(bound) as RangeBound<K>;
  } catch {
    return undefined as RangeBound<K>;
  }
}

/** @throws CodecError */
function decodeChange<K, V>(
  view: EntryCodecs<K, V>,
  raw: RawChange & { readonly isInitial?: boolean },
  partition: string,
): ChangeContent<K, V> {
  // Readers share pages, so the bytes are copied. Otherwise one retained value would keep a whole page in memory.
  const key = copyBytes(raw.key);
  const { ts: revision, number: sequence } = raw;
  const previous = raw.previous === undefined ? undefined : decodeValue(view.value, key, copyBytes(raw.previous));
  switch (raw.type) {
    case 'put':
      return {
        type: 'put',
        key: decodeKey(view, key),
        value: decodeValue(view.value, key, copyBytes(raw.value)),
        expiresAt: raw.expireAtMs,
        previous,
        existed: raw.existed === true,
        isInitial: raw.isInitial === true,
        revision,
        sequence,
        partition,
      };
    case 'delete':
      return {
        type: 'delete',
        key: decodeKey(view, key),
        previous,
        cause: raw.isExpiry ? 'ttl' : 'client',
        revision,
        sequence,
        partition,
      };
    case 'delete-range': {
      const { prefix } = view;
      const end = startsWith(raw.end, prefix) ? ownKey(prefix, copyBytes(raw.end)) : EMPTY_BYTES;
      const range = { start: ownKey(prefix, key), end };
      const bounds = { key: decodeBound(view.key, range.start), end: decodeBound(view.key, end) };
      return { type: 'deleteRange', ...bounds, range, revision, sequence, partition };
    }
  }
}

/** The property with the stored form of a change, in a view that has `keepsRaw`. */
export const RAW_CHANGE: unique symbol = Symbol('raw change');

/** The property that marks a change which the codecs cannot read, in a view that has `keepsRaw`. It holds a {@link BadEntry}. */
export const BAD_ENTRY: unique symbol = Symbol('bad entry');

/** Returns a codec that reads as undefined what `codec` refuses. */
const lenient = <T>(codec: Codec<T>): Codec<T> => ({ ...codec, decode: (bytes) => decodeBound(codec, bytes) as T });

/** Returns a promise if the codecs cannot read the change. Once `onBadEntry` has fulfilled it, the change counts as handled. */
export function decodeOrReport<K, V>(
  view: EntryCodecs<K, V>,
  raw: RawChange & { readonly isInitial?: boolean },
  partition: string,
  onBadEntry: ((entry: BadEntry) => unknown) | undefined,
): ChangeContent<K, V> | Promise<unknown> {
  let content: ChangeContent<K, V>;
  try {
    content = decodeChange(view, raw, partition);
  } catch (cause) {
    const error = cause instanceof CodecError ? cause : new CodecError(briefOf(cause), { cause });
    const entry: BadEntry = { key: ownKey(view.prefix, copyBytes(raw.key)), value: copyBytes(raw.value), error };
    if (onBadEntry !== undefined) {
      return Promise.resolve(onBadEntry(entry));
    }
    if (view.keepsRaw !== true) {
      throw cause;
    }
    const readable = decodeChange({ ...view, key: lenient(view.key), value: lenient(view.value) }, raw, partition);
    content = Object.assign(readable, { [BAD_ENTRY]: entry });
  }
  if (view.keepsRaw === true) {
    Object.assign(content, { [RAW_CHANGE]: raw });
  }
  return raw.commitTs === undefined ? content : Object.assign(content, { commitTs: raw.commitTs });
}
