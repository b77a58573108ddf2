/**
 * Reads the fields of documents: plain values, as JSON or YAML parsers give them. Every refusal is thrown as a
 * {@link DocumentError} that names the path of the field and what is expected there.
 */
import { parseArrayKey } from '../../base/array-key-text.ts';
import { fromHex, isAmbiguousKeyText, prefixEnd, toHex, utf8 } from '../../base/bytes.ts';
import { type Refusal, type RefusalCode, type Result, ok, refuse, refused } from '../schedule/verdict.ts';
import type { KeyEncoding } from './resource.ts';

/** The maximum length of the start or end key of a range. */
export const RANGE_KEY_BYTES_MAX: number = 4_096;
/** The maximum length of the name of a document or a pod. */
export const NAME_CHARS_MAX: number = 63;
/** The maximum number of pods in a Partition, parts in an Assignment, or entries in any other list. */
export const ENTRIES_MAX: number = 64;

export const API_VERSION = 'braid/v1';

export class DocumentError extends Error {
  readonly refusal: Refusal;

  constructor(refusal: Refusal) {
    super(refusal.message);
    this.refusal = refusal;
  }
}

export function fail(path: string, problem: string, hint: string, code: RefusalCode = 'InvalidDocument'): never {
  throw new DocumentError(refuse(code, `${path} ${problem}`, hint, { path }));
}

export type Fields = Readonly<Record<string, unknown>>;

export const isAbsent = (value: unknown): value is undefined | null => value === undefined || value === null;

export function isFields(value: unknown): value is Fields {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

/** Reads an object and refuses unknown fields. */
export function fieldsOf(value: unknown, path: string, known: readonly string[]): Fields {
  if (!isFields(value)) {
    fail(path, isAbsent(value) ? 'is missing' : 'must be an object', `write the fields ${known.join(', ')} below it`);
  }
  for (const name of Object.keys(value)) {
    if (!known.includes(name)) {
      fail(join(path, name), 'is not a known field', `the valid fields are ${known.join(', ')}`, 'UnknownField');
    }
  }
  return value;
}

export const join = (path: string, name: string): string => (path === 'the document' ? name : `${path}.${name}`);

export function textOf(value: unknown, path: string): string {
  if (typeof value !== 'string') {
    const what = isAbsent(value)
      ? 'is missing'
      : `must be a string, not ${Array.isArray(value) ? 'a list' : typeof value}`;
    fail(path, what, isAbsent(value) ? 'add it' : 'put the value in quotes');
  }
  return value;
}

export function nameOf(value: unknown, path: string): string {
  const name = textOf(value, path);
  if (name.length > NAME_CHARS_MAX || !/^[A-Za-z0-9](?:[-A-Za-z0-9_.]*[A-Za-z0-9])?$/.test(name)) {
    fail(path, `is not a valid name: ${JSON.stringify(name.slice(0, NAME_CHARS_MAX))}`, nameHint);
  }
  return name;
}

const nameHint = `use up to ${NAME_CHARS_MAX} letters, digits, dashes, dots and underscores; start and end with a letter or digit`;

export function optionalName(value: unknown, path: string): string | undefined {
  return isAbsent(value) ? undefined : nameOf(value, path);
}

export function wordOf<T extends string>(value: unknown, path: string, words: readonly T[]): T {
  const found = words.find((word) => word === value);
  if (found === undefined) {
    fail(path, isAbsent(value) ? 'is missing' : `is not one of ${words.join(', ')}`, `write ${words.join(', or ')}`);
  }
  return found;
}

export function flagOf(value: unknown, path: string): boolean {
  if (isAbsent(value)) {
    return false;
  }
  if (typeof value !== 'boolean') {
    fail(path, 'must be true or false', 'write true or false without quotes');
  }
  return value;
}

export function listOf(value: unknown, path: string): readonly unknown[] {
  if (!Array.isArray(value)) {
    fail(path, isAbsent(value) ? 'is missing' : 'must be a list', 'write a list, one entry per line after a dash');
  }
  if (value.length > ENTRIES_MAX) {
    fail(path, `has ${value.length} entries`, `at most ${ENTRIES_MAX} are allowed`);
  }
  return value as readonly unknown[];
}

/** A list is an array key. It is JSON, so the parser of the command line reads it. */
function arrayKeyOf(list: readonly unknown[], path: string): Uint8Array {
  // A larger number has lost digits before it arrives here.
  const isRounded = list.some((part) => Number.isInteger(part) && !Number.isSafeInteger(part));
  const key = isRounded ? undefined : parseArrayKey(JSON.stringify(list));
  if (key === undefined || key.length === 0) {
    const hint = 'list one or more strings, booleans and numbers below 2^53; other elements need encoding: hex';
    fail(path, 'is not a valid array key', hint);
  }
  return key;
}

function textKeyOf(text: string, path: string, encoding: KeyEncoding): Uint8Array {
  if (encoding === 'text' && isAmbiguousKeyText(text)) {
    const key = utf8(text.substring(0, RANGE_KEY_BYTES_MAX));
    const asRange = `range: { start: "${toHex(key)}", end: "${toHex(prefixEnd(key))}", encoding: hex }`;
    fail(
      path,
      'is ambiguous: it looks like an array key or has an escape, but a document would read it literally',
      `write an array key as a list without quotes around it, as in [shop, 1]; to read this text literally, write ${path === 'spec.prefix' ? asRange : `encoding: hex and ${toHex(key)}`}`,
    );
  }
  return (
    (encoding === 'hex' ? fromHex(text) : utf8(text)) ??
    fail(path, 'is not hexadecimal', 'write two hexadecimal digits per byte, or omit range.encoding for text')
  );
}

export function keyOf(value: unknown, path: string, encoding: KeyEncoding): Uint8Array {
  if (isAbsent(value)) {
    return new Uint8Array(0);
  }
  const key = Array.isArray(value) ? arrayKeyOf(value, path) : textKeyOf(textOf(value, path), path, encoding);
  if (key.length > RANGE_KEY_BYTES_MAX) {
    fail(path, `has ${key.length} bytes`, `keys of a range have at most ${RANGE_KEY_BYTES_MAX} bytes`);
  }
  return key;
}

export const encodingOf = (value: unknown, path: string): KeyEncoding =>
  isAbsent(value) ? 'text' : wordOf<KeyEncoding>(value, path, ['text', 'hex']);

/** The fields that every document has besides its kind and its spec. */
export interface DocumentHead {
  /** The name, not yet validated, because the rules for names differ between kinds. */
  readonly name: unknown;
  /** If set, the document is refused unless the stored one still has this version. */
  readonly resourceVersion: number | undefined;
  readonly uid: string | undefined;
}

/** Returns the top-level fields of a document. Of their values, only `apiVersion` is validated. */
export function envelopeOf(document: unknown): Fields {
  const fields = fieldsOf(document, 'the document', ['apiVersion', 'kind', 'metadata', 'spec', 'status']);
  if (!isAbsent(fields['apiVersion']) && fields['apiVersion'] !== API_VERSION) {
    fail('apiVersion', 'is not known', `write ${API_VERSION}, or omit it`);
  }
  return fields;
}

export function headOf(fields: Fields, warnings: string[]): DocumentHead {
  const metadata = fieldsOf(fields['metadata'], 'metadata', [
    'name',
    'uid',
    'generation',
    'resourceVersion',
    'createdAt',
  ]);
  const version = metadata['resourceVersion'];
  if (!isAbsent(version) && !(Number.isSafeInteger(version) && (version as number) >= 0)) {
    fail('metadata.resourceVersion', 'must be a whole number', 'omit it, or write what "ctl get" shows');
  }
  if (!isAbsent(fields['status']) && fields['status'] !== '') {
    warnings.push('status was ignored, because only PD writes it');
  }
  return {
    name: metadata['name'],
    resourceVersion: isAbsent(version) ? undefined : (version as number),
    uid: isAbsent(metadata['uid']) ? undefined : textOf(metadata['uid'], 'metadata.uid'),
  };
}

/** What the documents that configure PD have in common after they were parsed. */
export interface ParsedHead {
  /** If set, the document is refused unless the stored one still has this version. */
  readonly resourceVersion: number | undefined;
  readonly warnings: readonly string[];
}

/** Reads a document of a kind that has no uid, except for its spec, which is returned as it was written. */
export function partsOf<Name>(
  document: unknown,
  kind: string,
  readName: (name: unknown) => Name,
): ParsedHead & { readonly name: Name; readonly spec: unknown } {
  const warnings: string[] = [];
  const fields = envelopeOf(document);
  const head = headOf(fields, warnings);
  const name = readName(head.name);
  if (head.uid !== undefined) {
    fail('metadata.uid', `does not belong to a ${kind}`, 'omit it');
  }
  return { name, resourceVersion: head.resourceVersion, warnings, spec: fields['spec'] };
}

/** Runs a reader and converts a thrown {@link DocumentError} into a refused result. */
export function reading<T>(read: () => T): Result<T> {
  try {
    return ok(read());
  } catch (error) {
    if (error instanceof DocumentError) {
      return refused(error.refusal);
    }
    throw error;
  }
}
