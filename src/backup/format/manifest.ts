/**
 * The manifest lists the files of a backup, and says of which cluster and time they are. It is written last, so a backup without
 * one is unfinished. Its checksum covers the JSON values and not the text, so the file may be reformatted.
 */
import { compareBytes, equalBytes, escapeKey } from '../../base/bytes.ts';
import { isoTime, parseIsoTime } from '../../base/iso-time.ts';
import { shapeOf } from '../../base/json-shape.ts';
import { type KeyRange, compareEnds, formatRange, isLeftNeighbour } from '../../base/key-range.ts';
import { formatBytes, MIB } from '../../base/units.ts';
import { BackupError, CorruptBackupError } from '../errors.ts';
import { FORMAT_VERSION } from './frame.ts';
import { DOCUMENTS_FILE, GROUPS_FILE, isRangeFileName, MANIFEST_FILE } from './names.ts';
import { requireKnownVersion } from './range-reader.ts';
import { countIn, keyIn, OBJECTS_MAX, parseFields, revisionIn } from './range-text.ts';
import { sha256Of } from './sha256.ts';

const FORMAT = 'braid-backup';

/** A manifest within these limits is read with a heap of 512 MiB. */
export const MANIFEST_BYTES_MAX: number = 96 * MIB;
export const FILES_MAX = 400_000;

/** @param name what the error calls the file */
export const tooLarge = (name: string): BackupError =>
  new BackupError(
    'too-large',
    `${name} exceeds the limits of a backup: ${formatBytes(MANIFEST_BYTES_MAX)}, and ${FILES_MAX} range files`,
  );

/** A range file holds a snapshot of one region, or of a part of it. */
export interface RangeFile {
  readonly file: string;
  readonly range: KeyRange;
  readonly regionId: number;
  /** The cluster time of the read, in Unix milliseconds, or 0 if it is unknown. */
  readonly readAtMs: number;
  /** The file reflects every change up to this revision, so a watch can resume after it. It is 0 if it is unknown. */
  readonly revision: bigint;
  /** The file may contain changes after `revision`, but none after this. */
  readonly revisionMax?: bigint | undefined;
  readonly entries: number;
  /** The uncompressed size of the keys and values. */
  readonly bytes: number;
  readonly fileBytes: number;
  readonly sha256: string;
}

export interface DocumentsFile {
  readonly file: typeof DOCUMENTS_FILE;
  readonly documents: number;
  readonly sha256: string;
}

export interface GroupsFile {
  readonly file: typeof GROUPS_FILE;
  readonly groups: number;
  readonly sha256: string;
}

/** What is known about a backup when it begins. A run that resumes the backup keeps it. */
export interface BackupOrigin {
  readonly clusterId: string;
  /** The version of braid that began the backup. */
  readonly braidVersion: string;
  /** The feature level that the cluster had. */
  readonly featureLevel: number;
  readonly startedAtMs: number;
  /** The requested keys, in key order. */
  readonly ranges: readonly KeyRange[];
  /** The timestamp at which the backup holds the safe point while it runs. */
  readonly startedTs?: bigint | undefined;
  /** The timestamp as of which all entries were read. It is undefined if an older release read each region at its own moment. */
  readonly consistentAt?: bigint | undefined;
}

export interface Manifest extends BackupOrigin {
  readonly finishedAtMs: number;
  /** In key order. Together they cover exactly `ranges`. */
  readonly files: readonly RangeFile[];
  /** Undefined if documents were left out. */
  readonly documents: DocumentsFile | undefined;
  /** Undefined if no task group was saved. Versions before 0.6.0 neither write nor read this field. */
  readonly groups?: GroupsFile | undefined;
}

type Json = Record<string, unknown>;

const rangeToJson = ({ start, end }: KeyRange): Json => ({ start: escapeKey(start), end: escapeKey(end) });

export const fileToJson = (file: RangeFile): Json => ({
  file: file.file,
  ...rangeToJson(file.range),
  regionId: file.regionId,
  readAtMs: file.readAtMs,
  revision: String(file.revision),
  revisionMax: file.revisionMax?.toString(),
  entries: file.entries,
  bytes: file.bytes,
  fileBytes: file.fileBytes,
  sha256: file.sha256,
});

export const originToJson = (origin: BackupOrigin): Json => ({
  format: FORMAT,
  formatVersion: FORMAT_VERSION,
  clusterId: origin.clusterId,
  braidVersion: origin.braidVersion,
  featureLevel: origin.featureLevel,
  startedAt: isoTime(origin.startedAtMs),
  ranges: origin.ranges.map(rangeToJson),
  startedTs: origin.startedTs?.toString(),
  consistentAt: origin.consistentAt?.toString(),
});

const checksumOf = (values: Json): string => sha256Of(JSON.stringify(values));

export function manifestText(manifest: Manifest): string {
  const values: Json = {
    ...originToJson(manifest),
    finishedAt: isoTime(manifest.finishedAtMs),
    documents: manifest.documents ?? null,
    groups: manifest.groups,
    files: manifest.files.map(fileToJson),
  };
  const { files, ...head } = values;
  // Each file gets one line, because full indentation would make the manifest ten times as long.
  const lines = (files as Json[]).map((file) => `\n    ${JSON.stringify(file)}`).join(',');
  const text = JSON.stringify(head, undefined, 2).replace(/\n\}$/, '');
  const whole = `${text},\n  "files": [${lines}${lines === '' ? '' : '\n  '}],\n  "sha256": "${checksumOf(values)}"\n}\n`;
  if (manifest.files.length > FILES_MAX || Buffer.byteLength(whole) > MANIFEST_BYTES_MAX) {
    // A backup that could not be restored must not look finished.
    throw tooLarge(MANIFEST_FILE);
  }
  return whole;
}

/** @param name what errors call the file */
export function parseManifest(text: string, name: string): Manifest {
  const fields = parseFields(text, FILES_MAX + OBJECTS_MAX);
  if (fields === undefined && shapeOf(text).containers > FILES_MAX) {
    throw tooLarge(name);
  }
  const origin = originFrom(fields, name);
  const { sha256, ...values } = fields as Json;
  if (sha256 !== checksumOf(values)) {
    throw new CorruptBackupError(name, 'its checksum is wrong');
  }
  const finishedAtMs = timeIn(values, 'finishedAt');
  const files = Array.isArray(values['files']) ? (values['files'] as unknown[]).map(fileFromJson) : [undefined];
  const documents = documentsFrom(values['documents']);
  const groups = groupsFrom(values['groups']);
  if (
    finishedAtMs === undefined ||
    documents === undefined ||
    groups === undefined ||
    !files.every((file) => file !== undefined)
  ) {
    throw new CorruptBackupError(name, 'a field is missing or invalid');
  }
  requireTiling(name, origin.ranges, files);
  return { ...origin, finishedAtMs, files, documents: documents ?? undefined, groups: groups ?? undefined };
}

/** Parses the fields that a manifest shares with the origin file of an unfinished backup. */
export function originFrom(fields: Readonly<Json> | undefined, name: string): BackupOrigin {
  if (fields?.['format'] !== FORMAT) {
    throw new BackupError('not-a-backup', `${name} is not the manifest of a backup`);
  }
  requireKnownVersion(name, countIn(fields, 'formatVersion') ?? 0);
  const { clusterId, braidVersion, ranges } = fields;
  const featureLevel = countIn(fields, 'featureLevel');
  const startedAtMs = timeIn(fields, 'startedAt');
  const requested = Array.isArray(ranges) ? (ranges as unknown[]).map(rangeFrom) : [undefined];
  if (
    typeof clusterId !== 'string' ||
    typeof braidVersion !== 'string' ||
    featureLevel === undefined ||
    startedAtMs === undefined ||
    !requested.every((range) => range !== undefined)
  ) {
    throw new CorruptBackupError(name, 'a field is missing or invalid');
  }
  const [startedTs, consistentAt] = [revisionIn(fields, 'startedTs'), revisionIn(fields, 'consistentAt')];
  return { clusterId, braidVersion, featureLevel, startedAtMs, ranges: requested, startedTs, consistentAt };
}

export function fileFromJson(value: unknown): RangeFile | undefined {
  const fields = asFields(value);
  const range = rangeFrom(value);
  const [file, sha256] = [fields?.['file'], fields?.['sha256']];
  const regionId = countIn(fields, 'regionId');
  const readAtMs = countIn(fields, 'readAtMs');
  const revision = revisionIn(fields, 'revision');
  const entries = countIn(fields, 'entries');
  const bytes = countIn(fields, 'bytes');
  const fileBytes = countIn(fields, 'fileBytes');
  return range === undefined ||
    typeof file !== 'string' ||
    !isRangeFileName(file) ||
    typeof sha256 !== 'string' ||
    regionId === undefined ||
    readAtMs === undefined ||
    revision === undefined ||
    entries === undefined ||
    bytes === undefined ||
    fileBytes === undefined
    ? undefined
    : {
        file,
        range,
        regionId,
        readAtMs,
        revision,
        revisionMax: revisionIn(fields, 'revisionMax'),
        entries,
        bytes,
        fileBytes,
        sha256,
      };
}

const asFields = (value: unknown): Readonly<Json> | undefined =>
  typeof value === 'object' && value !== null ? (value as Json) : undefined;

function rangeFrom(value: unknown): KeyRange | undefined {
  const fields = asFields(value);
  const start = keyIn(fields, 'start');
  const end = keyIn(fields, 'end');
  return start === undefined || end === undefined ? undefined : { start, end };
}

function timeIn(fields: Readonly<Json>, name: string): number | undefined {
  const value = fields[name];
  return typeof value === 'string' ? parseIsoTime(value) : undefined;
}

/** Returns null if the backup has none, and undefined if the value is invalid. */
function documentsFrom(value: unknown): DocumentsFile | null | undefined {
  if (value === null) {
    return null;
  }
  const fields = asFields(value);
  const documents = countIn(fields, 'documents');
  const sha256 = fields?.['sha256'];
  return fields?.['file'] !== DOCUMENTS_FILE || documents === undefined || typeof sha256 !== 'string'
    ? undefined
    : { file: DOCUMENTS_FILE, documents, sha256 };
}

/** Returns null if the backup has none, and undefined if the value is invalid. */
function groupsFrom(value: unknown): GroupsFile | null | undefined {
  if (value === undefined) {
    return null;
  }
  const fields = asFields(value);
  const groups = countIn(fields, 'groups');
  const sha256 = fields?.['sha256'];
  return fields?.['file'] !== GROUPS_FILE || groups === undefined || typeof sha256 !== 'string'
    ? undefined
    : { file: GROUPS_FILE, groups, sha256 };
}

/** Checks that the files, in key order, cover every requested key exactly once. */
export function requireTiling(name: string, requested: readonly KeyRange[], files: readonly RangeFile[]): void {
  let i = 0;
  for (const range of requested) {
    const first = files[i];
    if (first === undefined || !equalBytes(first.range.start, range.start)) {
      throw new CorruptBackupError(name, `no file begins at the start of ${formatRange(range)}`);
    }
    while (compareEnds((files[i] as RangeFile).range.end, range.end) !== 0) {
      const [here, next] = [files[i] as RangeFile, files[i + 1]];
      if (next === undefined || !isLeftNeighbour(here.range, next.range)) {
        throw new CorruptBackupError(name, `${here.file} is not followed by a file that begins where it ends`);
      }
      i++;
    }
    i++;
  }
  if (i < files.length) {
    throw new CorruptBackupError(name, `${(files[i] as RangeFile).file} holds keys outside the requested ranges`);
  }
}

export const countEntries = (files: readonly RangeFile[]): number =>
  files.reduce((sum, { entries }) => sum + entries, 0);

export const inKeyOrder = (files: readonly RangeFile[]): RangeFile[] =>
  files.toSorted((a, b) => compareBytes(a.range.start, b.range.start));
