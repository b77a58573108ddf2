/**
 * The manifest says what an archive holds. Each one is complete, so a reader needs only the newest. It is a line with the SHA-256 hash
 * of the rest, followed by JSON. Keys are in hexadecimal, revisions and timestamps are decimal strings, and times are cluster time
 * in Unix milliseconds.
 */
import { AppError } from '../../base/app-error.ts';
import { fromHex, fromUtf8, toHex, utf8 } from '../../base/bytes.ts';
import type { KeyRange } from '../../base/key-range.ts';
import { sha256Of } from '../format/sha256.ts';

export const ARCHIVE_FORMAT_VERSION = 1;
const FORMAT = 'braid-archive';
const HASH_CHARS = 64;

export type HexRange = readonly [start: string, end: string];

export interface ObjectRef {
  readonly name: string;
  readonly sha256: string;
  readonly bytes: number;
}

/** A state of the cluster that can be restored. `cut.ts` decides which changes belong to it. */
export interface RestorePoint {
  /** Writes that were acknowledged before this time are present. */
  readonly fromMs: number;
  /** Writes that began after this time are absent. Both times round one moment, except in points of versions before 0.15.0. */
  readonly untilMs: number;
  /** The timestamp of its barrier. */
  readonly ts: string;
  /** The revision of the barrier for each range of keys, in key order. */
  readonly revisions: readonly (readonly [...HexRange, revision: string])[];
  /** The last batch that may hold one of its changes. */
  readonly sequence: number;
  /** The name of the base to which the changes are applied. */
  readonly base: string;
  /** It has the same content as the point before it. */
  readonly isIdle: boolean;
}

/** A segment, or an index, which is a JSON list of segments. */
export interface LogPart extends ObjectRef {
  readonly firstSequence: number;
  readonly lastSequence: number;
  /** The `untilMs` of its first and last restore point. Both are null if it has none. */
  readonly firstPointMs: number | null;
  readonly lastPointMs: number | null;
  /** How often its batches were combined. */
  readonly level: number;
  /** It must not be combined, because it is missing or corrupt. */
  readonly isFinal?: true;
}

/** The object is a JSON list of range files, which were read at different moments. */
export interface Base extends ObjectRef {
  /** The first batch that must be applied to it. */
  readonly firstSequence: number;
  /** A timestamp that was taken after its last file. Earlier points cannot use it. */
  readonly endTs: string;
  readonly endMs: number;
  /** The `untilMs` of the first restore point that uses it. */
  readonly firstPointMs: number | null;
  readonly entries: number;
  readonly fileBytes: number;
  /** The manifest that has its first restore point. It stays, with its objects, for as long as the base does. */
  readonly firstManifest?: number;
  /** A hash of the public key that encrypted when the base began. */
  readonly keyId?: string | undefined;
  /** The part of its age that the retention ignores, because the clocks may have jumped. */
  readonly uncountedMs?: number;
}

/** Changes were lost between two restore points. */
export interface Hole {
  readonly fromMs: number;
  /** It is null until there is a restore point again. */
  readonly untilMs: number | null;
  readonly reason: string;
}

export interface TimeSpan {
  readonly fromMs: number;
  readonly untilMs: number;
}

export const STORED_SETTINGS = ['keepMs', 'baseEveryMs', 'intervalMs', 'bytesPerSecond'] as const;

/** Version 0.11.0 did not write the optional fields. */
export interface Manifest {
  readonly number: number;
  readonly previousSha256: string;
  /** A random number of the process that wrote it, so that no two processes write the same manifest. */
  readonly nonce: number;
  readonly clusterId: string;
  readonly featureLevel: number;
  readonly range: HexRange;
  readonly stream: string;
  /** It tells the stream from a later one with the same name. It is 0 until the stream exists. */
  readonly streamCreatedMs: number;
  /** Where the watch resumes. It is null if the next writer must begin a new chain. */
  readonly position: string | null;
  /** The Raft terms of the regions that have high ones, by region id. */
  readonly terms: Readonly<Record<string, number>>;
  /** The number of the last batch. */
  readonly sequence: number;
  /** No change is missing between this batch and the last one. */
  readonly chainSequence: number;
  /** The lists are ordered from old to new. The segments of the indexes come before `segments`. */
  readonly indexes: readonly LogPart[];
  readonly segments: readonly LogPart[];
  readonly bases: readonly Base[];
  readonly holes: readonly Hole[];
  /** Each version of the documents and task groups, with the newest restore point at the time when it was read. */
  readonly metadata: readonly (ObjectRef & { readonly afterMs: number; readonly digest: string })[];
  /** The points that are in no segment yet. */
  readonly points: readonly RestorePoint[];
  readonly newest: Pick<RestorePoint, 'fromMs' | 'untilMs' | 'ts'> | null;
  /** A JSON list of objects that are no longer needed. They stay until `dueMs`, so that running restores can finish. */
  readonly trash: (ObjectRef & { readonly dueMs: number }) | null;
  readonly isStopped: boolean;
  /** When its first stream was created. It stays when a later stream replaces that one. */
  readonly createdMs?: number;
  /** The settings that were given explicitly. Null stands for Infinity. */
  readonly settings?: Readonly<Partial<Record<(typeof STORED_SETTINGS)[number], number | null>>>;
  /** The times in which keys changed but no restore point was made. No change is lost, and both ends are exclusive. */
  readonly gaps?: readonly TimeSpan[];
  /** Whether the log may have changes that the newest point lacks. */
  readonly hasLaterChanges?: boolean;
  /** The value to which one of `POINT_PINS` was last raised. Its parity says which. */
  readonly pointPinMs?: number;
  readonly witnesses?: readonly Witness[];
}

/** A change that the stores must still have. `pauseMs` is the time until the next change. */
export interface Witness {
  readonly key: string;
  readonly revision: string;
  readonly pauseMs: number;
}

/** An object of an archive is missing, or does not hold what was written. */
export class CorruptArchiveError extends AppError {
  constructor(path: string, what: string) {
    super('InputFile', `${path} is ${what}`, {
      hint: '"braid archive verify" lists every missing or corrupt object, and the times that can still be restored',
    });
  }
}

/** Returns when the archive began, or Infinity if it has never had a stream. */
export const createdMsOf = ({ createdMs, streamCreatedMs }: Manifest): number =>
  createdMs ?? (streamCreatedMs || Infinity);

export const hexRangeOf = ({ start, end }: KeyRange): HexRange => [toHex(start), toHex(end)];

export const keyRangeOf = ([start, end]: readonly string[]): KeyRange => ({
  start: fromHex(start ?? '') as Uint8Array,
  end: fromHex(end ?? '') as Uint8Array,
});

export function firstManifest(origin: Pick<Manifest, 'clusterId' | 'featureLevel' | 'range' | 'stream'>): Manifest {
  return {
    ...origin,
    number: 0,
    previousSha256: '',
    nonce: 0,
    streamCreatedMs: 0,
    position: null,
    terms: {},
    sequence: 0,
    chainSequence: 1,
    indexes: [],
    segments: [],
    bases: [],
    holes: [],
    metadata: [],
    points: [],
    newest: null,
    trash: null,
    isStopped: false,
  };
}

export function encodeManifest(manifest: Manifest): Uint8Array {
  const text = `${JSON.stringify({ format: FORMAT, version: ARCHIVE_FORMAT_VERSION, ...manifest })}\n`;
  return utf8(`${sha256Of(utf8(text))}\n${text}`);
}

/** Returns undefined if the bytes are corrupt. @param path names the manifest in the error for a newer format */
export function decodeManifest(bytes: Uint8Array, path: string): Manifest | undefined {
  const text = bytes.subarray(HASH_CHARS + 1);
  if (fromUtf8(bytes.subarray(0, HASH_CHARS + 1)) !== `${sha256Of(text)}\n`) {
    return undefined;
  }
  const { format, version, ...manifest } = JSON.parse(fromUtf8(text)) as Manifest &
    Record<'format' | 'version', unknown>;
  if (format !== FORMAT || version !== ARCHIVE_FORMAT_VERSION) {
    throw new AppError(
      'InputFile',
      `${path} has format version ${String(version)}, but this version of braid reads format version ${ARCHIVE_FORMAT_VERSION}`,
      { hint: 'use a newer version of braid' },
    );
  }
  return manifest;
}
