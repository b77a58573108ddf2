/**
 * The manifest of a backup: what it holds, of which cluster and as of when. It is written last, so a backup without one
 * is not finished. It is JSON that people may read and reformat; its checksum is over the values.
 */
import { createHash } from 'node:crypto';
import { compareBytes, equalBytes, escapeKey } from '../../../base/bytes.ts';
import { type KeyRange, compareEnds, formatRange, isLeftNeighbour } from '../../../base/key-range.ts';
import { formatBytes, MIB } from '../../../base/units.ts';
import { InputFileError } from '../../failure.ts';
import { shapeOf } from '../../import/json-text.ts';
import { FORMAT_VERSION } from './frame.ts';
import { DamagedBackupError, requireKnownVersion } from './range-reader.ts';
import { countIn, keyIn, OBJECTS_MAX, parseFields, revisionIn } from './range-text.ts';

export const MANIFEST_FILE = 'manifest.json';
export const DOCUMENTS_FILE = 'documents.yaml';
export const GROUPS_FILE = 'groups.json';
const FORMAT = 'braid-backup';

/** A manifest within these limits is read with a heap of 512 MiB. */
export const MANIFEST_BYTES_MAX: number = 96 * MIB;
export const FILES_MAX = 400_000;

/** @param name of a manifest, of its unfinished form, of the documents or of the groups */
export const tooLarge = (name: string): InputFileError =>
  new InputFileError(
    `${name} exceeds the limits of a backup: ${formatBytes(MANIFEST_BYTES_MAX)}, and ${FILES_MAX} range files`,
    'check that it belongs to a backup; split a larger backup into several with --prefix',
  );

/** One range file: some keys of one region as of one moment. */
export interface RangeFile {
  readonly file: string;
  readonly range: KeyRange;
  readonly regionId: number;
  /** Cluster time of the reading, Unix milliseconds; 0 = not known. */
  readonly readAtMs: number;
  /** Commit timestamp that the entries are as of: a watch can go on behind it. 0 = not known. */
  readonly revision: bigint;
  /** A consistent backup may contain changes after `revision`, but none after this. */
  readonly revisionMax?: bigint | undefined;
  readonly entries: number;
  /** Keys and values, not packed. */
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

/** What a backup is of; the same for every run that goes on with it. */
export interface BackupOrigin {
  readonly clusterId: string;
  /** Version of the program that began it. */
  readonly braidVersion: string;
  /** What all processes of the cluster had agreed on. */
  readonly featureLevel: number;
  readonly startedAtMs: number;
  /** Keys that were asked for, in order. */
  readonly ranges: readonly KeyRange[];
  /** A timestamp from before the first read. Undefined if the cluster or the program had no transactions. */
  readonly startedTs?: bigint | undefined;
  /** The timestamp as of which all entries were read. Undefined if each region was read at its own moment. */
  readonly consistentAt?: bigint | undefined;
}

export interface Manifest extends BackupOrigin {
  readonly finishedAtMs: number;
  /** In key order, without a gap inside of what was asked for. */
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
  startedAt: new Date(origin.startedAtMs).toISOString(),
  ranges: origin.ranges.map(rangeToJson),
  startedTs: origin.startedTs?.toString(),
  consistentAt: origin.consistentAt?.toString(),
});

const checksumOf = (values: Json): string => createHash('sha256').update(JSON.stringify(values)).digest('hex');

export function manifestText(manifest: Manifest): string {
  const values: Json = {
    ...originToJson(manifest),
    finishedAt: new Date(manifest.finishedAtMs).toISOString(),
    documents: manifest.documents ?? null,
    groups: manifest.groups,
    files: manifest.files.map(fileToJson),
  };
  const { files, ...head } = values;
  // A line for every file: readable, and not ten times as long as it must be.
  const lines = (files as Json[]).map((file) => `\n    ${JSON.stringify(file)}`).join(',');
  const text = JSON.stringify(head, undefined, 2).replace(/\n\}$/, '');
  const whole = `${text},\n  "files": [${lines}${lines === '' ? '' : '\n  '}],\n  "sha256": "${checksumOf(values)}"\n}\n`;
  if (manifest.files.length > FILES_MAX || Buffer.byteLength(whole) > MANIFEST_BYTES_MAX) {
    // A backup that could not be restored must not look finished.
    throw tooLarge(MANIFEST_FILE);
  }
  return whole;
}

/** @param name what the file is called in errors; @throws InputFileError, DamagedBackupError */
export function parseManifest(text: string, name: string): Manifest {
  const fields = parseFields(text, FILES_MAX + OBJECTS_MAX);
  if (fields === undefined && shapeOf(text).containers > FILES_MAX) {
    throw tooLarge(name);
  }
  const origin = originFrom(fields, name);
  const { sha256, ...values } = fields as Json;
  if (sha256 !== checksumOf(values)) {
    throw new DamagedBackupError(name, 'its checksum is wrong');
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
    throw new DamagedBackupError(name, 'a field is missing or invalid');
  }
  requireTiling(name, origin.ranges, files);
  return { ...origin, finishedAtMs, files, documents: documents ?? undefined, groups: groups ?? undefined };
}

/** The part of a manifest that is known from the start. @throws InputFileError, DamagedBackupError */
export function originFrom(fields: Readonly<Json> | undefined, name: string): BackupOrigin {
  if (fields?.['format'] !== FORMAT) {
    throw new InputFileError(
      `${name} is not the manifest of a backup`,
      'name a directory or a stream that "braid backup" wrote',
    );
  }
  requireKnownVersion(name, countIn(fields, 'formatVersion') ?? 0);
  const { clusterId, braidVersion, ranges } = fields;
  const featureLevel = countIn(fields, 'featureLevel');
  const startedAtMs = timeIn(fields, 'startedAt');
  const asked = Array.isArray(ranges) ? (ranges as unknown[]).map(rangeFrom) : [undefined];
  if (
    typeof clusterId !== 'string' ||
    typeof braidVersion !== 'string' ||
    featureLevel === undefined ||
    startedAtMs === undefined ||
    !asked.every((range) => range !== undefined)
  ) {
    throw new DamagedBackupError(name, 'a field is missing or invalid');
  }
  const [startedTs, consistentAt] = [revisionIn(fields, 'startedTs'), revisionIn(fields, 'consistentAt')];
  return { clusterId, braidVersion, featureLevel, startedAtMs, ranges: asked, startedTs, consistentAt };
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

const RANGE_FILE = /^range-(\d{6,15})\.braid$/;

export const rangeFileName = (number: number): string => `range-${String(number).padStart(6, '0')}.braid`;

export const isRangeFileName = (name: string): boolean => RANGE_FILE.test(name);

/** The number in the name of a range file; 0 for other names. */
export const numberOf = (name: string): number => Number(RANGE_FILE.exec(name)?.[1] ?? 0);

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
  const ms = typeof value === 'string' ? Date.parse(value) : Number.NaN;
  return Number.isNaN(ms) ? undefined : ms;
}

/** Null if there are none, undefined if the value makes no sense. */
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

/** Null if there are none, undefined if the value makes no sense. */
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

/** The files hold every key that was asked for once. */
export function requireTiling(name: string, asked: readonly KeyRange[], files: readonly RangeFile[]): void {
  let i = 0;
  for (const range of asked) {
    const first = files[i];
    if (first === undefined || !equalBytes(first.range.start, range.start)) {
      throw new DamagedBackupError(name, `no file begins at the start of ${formatRange(range)}`);
    }
    while (compareEnds((files[i] as RangeFile).range.end, range.end) !== 0) {
      const [here, next] = [files[i] as RangeFile, files[i + 1]];
      if (next === undefined || !isLeftNeighbour(here.range, next.range)) {
        throw new DamagedBackupError(name, `${here.file} is not followed by a file that begins where it ends`);
      }
      i++;
    }
    i++;
  }
  if (i < files.length) {
    throw new DamagedBackupError(name, `${(files[i] as RangeFile).file} holds keys outside the requested ranges`);
  }
}

export const inKeyOrder = (files: readonly RangeFile[]): RangeFile[] =>
  files.toSorted((a, b) => compareBytes(a.range.start, b.range.start));
