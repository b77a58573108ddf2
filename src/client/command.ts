/** What a client asks of one region, and what comes back, before and after the wire format. */
import type { KeyRange } from '../base/key-range.ts';
import type { RegionError } from '../codec/region-error.ts';
import type { EntryStream, ScanPage } from './entry-stream.ts';
import type { CaptureTerms, HistoryReply } from '../changestream/history.ts';
import type { ChangePosition } from '../changestream/index.ts';

export interface PutEntry {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  /** Seconds; 0 = never expires. */
  readonly ttlSeconds: number;
}

/** An entry with what TiKV's messages have no fields for. */
export interface StoredEntry {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  /** Unix milliseconds of cluster time; undefined = never. */
  readonly expireAtMs: number | undefined;
  /** Undefined for a value that was written before values had revisions. */
  readonly revision: bigint | undefined;
}

/** What the current value of a key must be for a write to happen. */
export type WriteCondition =
  | { readonly type: 'revision'; readonly revision: bigint }
  | { readonly type: 'value'; readonly value: Uint8Array }
  | { readonly type: 'absent' };

export interface DataWrite {
  readonly key: Uint8Array;
  /** Undefined deletes. */
  readonly value: Uint8Array | undefined;
  /** How long the entry lives from now on; at most one of this and `expireAtMs`. */
  readonly ttlMs?: number | undefined;
  readonly expireAtMs?: number | undefined;
  readonly condition?: WriteCondition | undefined;
}

/** Keys of batches are in ascending order without duplicates. */
export type Command =
  /** Only finds the region; is never sent. */
  | { readonly type: 'locate'; readonly key: Uint8Array }
  | { readonly type: 'get'; readonly key: Uint8Array }
  | { readonly type: 'batch-get'; readonly keys: readonly Uint8Array[] }
  | { readonly type: 'ttl'; readonly key: Uint8Array }
  /** The range may reach over regions: each try covers only the part in the region it is sent to. */
  | {
      readonly type: 'scan';
      readonly range: KeyRange;
      readonly limit: number;
      readonly keysOnly: boolean;
      readonly reverse: boolean;
      /** Of a scan that goes on in a region: the version of the epoch in which that gave it its first page. */
      readonly openedAt?: number | undefined;
    }
  | ({ readonly type: 'put' } & PutEntry)
  | { readonly type: 'batch-put'; readonly entries: readonly PutEntry[] }
  | { readonly type: 'delete'; readonly key: Uint8Array }
  | { readonly type: 'batch-delete'; readonly keys: readonly Uint8Array[] }
  /** As with scans, each try covers only the part of one region. */
  | { readonly type: 'delete-range'; readonly range: KeyRange }
  | {
      readonly type: 'compare-and-swap';
      readonly key: Uint8Array;
      /** Undefined expects absence. */
      readonly expected: Uint8Array | undefined;
      /** Undefined deletes on a match. */
      readonly value: Uint8Array | undefined;
      readonly ttlSeconds: number;
    }
  /** The commands from here on go to braid's own data service. */
  | { readonly type: 'data-get'; readonly keys: readonly Uint8Array[] }
  /** All of them happen or none does. */
  | { readonly type: 'data-write'; readonly ops: readonly DataWrite[] }
  /** As `scan`. */
  | {
      readonly type: 'data-scan';
      readonly range: KeyRange;
      readonly limit: number;
      readonly keysOnly: boolean;
      readonly reverse: boolean;
      readonly openedAt?: number | undefined;
    }
  /** Opens a stream of everything in the part of the range that lies in one region, as of one moment. */
  | { readonly type: 'data-read'; readonly range: KeyRange; readonly keysOnly: boolean }
  /** Sees to it that the region of the key records its changes. */
  | ({ readonly type: 'data-capture'; readonly key: Uint8Array } & CaptureTerms)
  /** The next changes of a part of the history; `key` is where it begins. */
  | {
      readonly type: 'data-changes';
      readonly key: Uint8Array;
      readonly openTs: bigint;
      readonly after: ChangePosition;
      readonly waitMs: number;
    }
  /** The parts that begin in the region of the key. */
  | { readonly type: 'data-parts'; readonly key: Uint8Array };

export type CommandType = Command['type'];

export type Entry = readonly [key: Uint8Array, value: Uint8Array];

/** A store's answer to one command. Bytes are owned by the receiver; those of a `scan` are views of the message. */
export type Reply =
  | { readonly type: 'refused'; readonly error: RegionError }
  /** The store will not run the command wherever it is sent. */
  | { readonly type: 'failed'; readonly message: string }
  /** The store belongs to an older release that does not know the command. */
  | { readonly type: 'unsupported' }
  | { readonly type: 'done' }
  | { readonly type: 'value'; readonly value: Uint8Array | undefined }
  | { readonly type: 'entries'; readonly entries: readonly Entry[] }
  /** Undefined = no such key, 0 = never expires. */
  | { readonly type: 'ttl'; readonly seconds: number | undefined }
  | { readonly type: 'swap'; readonly swapped: boolean; readonly previous: Uint8Array | undefined }
  | { readonly type: 'records'; readonly entries: readonly StoredEntry[]; readonly nowMs: number | undefined }
  | {
      readonly type: 'wrote';
      /** False: a condition did not hold. */
      readonly written: boolean;
      /** Of everything that was written. */
      readonly revision: bigint | undefined;
      /** What the keys of conditional writes held before, in their order. */
      readonly previous: readonly (StoredEntry | undefined)[];
    }
  /** Whoever gets it must read it to its end or close it. */
  | { readonly type: 'stream'; readonly stream: EntryStream; readonly first: ScanPage }
  | HistoryReply;

/** Replies that end a call well. */
export type Answer = Exclude<Reply, { readonly type: 'refused' | 'failed' | 'unsupported' }>;

export const DONE: Answer = Object.freeze({ type: 'done' });

export function isWrite(command: Command): boolean {
  switch (command.type) {
    case 'locate':
    case 'get':
    case 'batch-get':
    case 'ttl':
    case 'scan':
    case 'data-get':
    case 'data-scan':
    case 'data-read':
    case 'data-capture':
    case 'data-changes':
    case 'data-parts':
      return false;
    default:
      return true;
  }
}

/** Whether the protocol carries the command only in a call of its own, not in the batch stream. */
export const isUnary = ({ type }: Command): boolean =>
  type === 'ttl' || type === 'compare-and-swap' || type.startsWith('data-');

/** Key and value bytes, for limits and for closing messages. */
export function payloadBytes(command: Command): number {
  switch (command.type) {
    case 'put':
      return command.key.length + command.value.length;
    case 'compare-and-swap':
      return command.key.length + (command.value?.length ?? 0) + (command.expected?.length ?? 0);
    case 'batch-put':
      return command.entries.reduce((sum, entry) => sum + entry.key.length + entry.value.length, 0);
    case 'data-write':
      return command.ops.reduce((sum, op) => sum + op.key.length + (op.value?.length ?? 0), 0);
    case 'batch-get':
    case 'batch-delete':
    case 'data-get':
      return command.keys.reduce((sum, key) => sum + key.length, 0);
    case 'scan':
    case 'delete-range':
    case 'data-scan':
    case 'data-read':
      return command.range.start.length + command.range.end.length;
    default:
      return command.key.length;
  }
}
