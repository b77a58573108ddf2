/** The stored form of users and revocations. */
import { prefixEnd, utf8 } from '../../base/bytes.ts';
import type { KeyRange } from '../../base/key-range.ts';
import { decodeRecord, encodeRecord, fieldArray, fieldInt, fieldText } from '../../codec/record.ts';
import { type AccessEntry, newerFieldsOf } from '../../meta/access.ts';

const VERSION = 1;
const PREFIX = 'pd/access/';

export const ACCESS_KEYS: KeyRange = { start: utf8(PREFIX), end: prefixEnd(utf8(PREFIX)) };

export const accessKey = ({ kind, name }: AccessEntry): Uint8Array => utf8(`${PREFIX}${kind}/${name}`);

export function encodeAccess(entry: AccessEntry): Uint8Array {
  const { kind, name, version, fingerprints, read, write, isDeleted } = entry;
  return encodeRecord(VERSION, [kind, name, version, fingerprints, read, write, isDeleted, ...newerFieldsOf(entry)]);
}

export function decodeAccess(bytes: Uint8Array): AccessEntry {
  const [kind, name, version, fingerprints, read, write, isDeleted, isAcceptedByName, certificates, groups] =
    decodeRecord(bytes, 'access entry', VERSION, 7).fields;
  const texts = (list: unknown, what: string): string[] => fieldArray(list, what).map((one) => fieldText(one, what));
  return {
    kind: fieldText(kind, 'kind'),
    name: fieldText(name, 'name'),
    version: fieldInt(version, 'version'),
    fingerprints: texts(fingerprints, 'fingerprints'),
    read: texts(read, 'prefixes'),
    write: texts(write, 'prefixes'),
    groups: texts(groups ?? [], 'groups'),
    isDeleted: isDeleted === true,
    ...(isAcceptedByName === true && { isAcceptedByName }),
    certificates: fieldArray(certificates ?? [], 'certificates').map((described) => {
      const [fingerprint, keyFingerprint, expiryMs, issuedMs] = fieldArray(described, 'certificate');
      return {
        name: fieldText(name, 'name'),
        fingerprint: fieldText(fingerprint, 'fingerprint'),
        keyFingerprint: fieldText(keyFingerprint, 'key fingerprint'),
        expiryMs: fieldInt(expiryMs, 'expiry'),
        ...(issuedMs !== undefined && { issuedMs: fieldInt(issuedMs, 'time of registration') }),
      };
    }),
  };
}
