/** Reads and renders the documents `User` and `Revocation`. */
import { fromHex, fromUtf8, toHex } from '../../base/bytes.ts';
import { type AccessEntry, type AccessKind, parseFingerprint } from '../../meta/access.ts';
import {
  encodingOf,
  envelopeOf,
  fail,
  type Fields,
  fieldsOf,
  flagOf,
  headOf,
  isAbsent,
  keyOf,
  listOf,
  nameOf,
  textOf,
} from './fields.ts';
import { isPlainText } from './range-field.ts';
import { groupNameOf } from './user-groups.ts';
import { cutoffName, parseCutoff } from '../../meta/revocation-cutoff.ts';

const CERTIFICATES_MAX = 8;
/** A restored cutoff may come from a cluster whose clock was ahead. */
const CUTOFF_AHEAD_MS_MAX = 86_400_000;

export interface AccessDocument {
  readonly kind: AccessKind;
  readonly entry: AccessEntry;
}

export const accessDocument = (entry: AccessEntry): AccessDocument => ({ kind: entry.kind as AccessKind, entry });

export const emptyEntry = (kind: AccessKind, name: string, version: number): AccessEntry => ({
  kind,
  name,
  version,
  fingerprints: [],
  read: [],
  write: [],
  groups: [],
  isDeleted: false,
  certificates: [],
});

const fingerprintOf = (value: unknown, path: string): string =>
  parseFingerprint(textOf(value, path)) ??
  fail(
    path,
    'is not a SHA-256 fingerprint',
    'write its 64 hexadecimal digits: openssl x509 -in FILE -noout -fingerprint -sha256',
  );

function userFields(
  written: unknown,
): Pick<AccessEntry, 'fingerprints' | 'isAcceptedByName' | 'read' | 'write' | 'groups'> {
  const spec = fieldsOf(written, 'spec', ['fingerprints', 'acceptByName', 'read', 'write', 'groups', 'encoding']);
  const encoding = encodingOf(spec['encoding'], 'spec.encoding');
  const list = (field: string, itemOf: (value: unknown, path: string) => string): string[] => [
    ...new Set(listOf(spec[field] ?? [], `spec.${field}`).map((value, i) => itemOf(value, `spec.${field}[${i}]`))),
  ];
  // An empty prefix is most likely an unset variable.
  const prefixOf = (value: unknown, path: string): string =>
    toHex(keyOf(value, path, encoding)) ||
    fail(path, 'is empty', 'write a prefix; for all keys, use a certificate with the role read or write');
  const fingerprints = list('fingerprints', fingerprintOf);
  if (fingerprints.length > CERTIFICATES_MAX) {
    fail(
      'spec.fingerprints',
      `has more than ${CERTIFICATES_MAX} certificates`,
      'revoke the old ones: braid ctl user revoke NAME --old',
    );
  }
  return {
    fingerprints,
    ...(flagOf(spec['acceptByName'], 'spec.acceptByName') && { isAcceptedByName: true }),
    read: list('read', prefixOf),
    write: list('write', prefixOf),
    groups: list('groups', groupNameOf),
  };
}

interface ParsedAccess extends AccessDocument {
  readonly resourceVersion: number | undefined;
  /** The fields that keep their values if the document does not mention them. */
  readonly omitted?: Readonly<Record<'fingerprints' | 'acceptByName' | 'groups', boolean>>;
}

function revocationNameOf(name: unknown, nowMs: number): string {
  const cutoff = parseCutoff(textOf(name, 'metadata.name'), nowMs);
  if (cutoff === undefined) {
    return fingerprintOf(name, 'metadata.name');
  }
  if (cutoff.untilMs > nowMs + CUTOFF_AHEAD_MS_MAX) {
    fail('metadata.name', 'has a time in the future', 'a revocation is permanent, so write a past time or USER@now');
  }
  return cutoffName({ ...cutoff, user: nameOf(cutoff.user, 'metadata.name') });
}

/** @throws DocumentError */
export function parseAccess(document: unknown, version: number, nowMs: number, warnings: string[]): ParsedAccess {
  const fields = envelopeOf(document);
  const { name, resourceVersion } = headOf(fields, warnings);
  if (fields['kind'] === 'User') {
    const entry = { ...emptyEntry('User', nameOf(name, 'metadata.name'), version), ...userFields(fields['spec']) };
    const { fingerprints, acceptByName, groups } = fields['spec'] as Fields;
    const omitted = {
      fingerprints: isAbsent(fingerprints),
      acceptByName: isAbsent(acceptByName),
      groups: isAbsent(groups),
    };
    return { kind: 'User', entry, resourceVersion, omitted };
  }
  const { publicKey } = fieldsOf(fields['spec'] ?? {}, 'spec', ['publicKey']);
  const fingerprints = isAbsent(publicKey) ? [] : [fingerprintOf(publicKey, 'spec.publicKey')];
  const entry = { ...emptyEntry('Revocation', revocationNameOf(name, nowMs), version), fingerprints };
  return { kind: 'Revocation', entry, resourceVersion };
}

export function accessSpecShown({ kind, fingerprints, isAcceptedByName, read, write, groups }: AccessEntry): Fields {
  if (kind === 'Revocation') {
    return { publicKey: fingerprints[0] };
  }
  const text = (hex: string): string => fromUtf8(fromHex(hex) as Uint8Array);
  const granted = groups.length > 0 && { groups };
  const accepted = { fingerprints, ...(isAcceptedByName === true && { acceptByName: true }) };
  return [...read, ...write].every((hex) => isPlainText(fromHex(hex) as Uint8Array))
    ? { read: read.map(text), write: write.map(text), ...granted, ...accepted }
    : { read, write, encoding: 'hex', ...granted, ...accepted };
}
