/** The stored form of users and revocations. */
import { prefixEnd, utf8 } from '../../base/bytes.ts';
import type { KeyRange } from '../../base/key-range.ts';
import { decodeRecord, encodeRecord, fieldArray, fieldInt, fieldText } from '../../codec/record.ts';
import type { AccessEntry } from '../../meta/access.ts';

const VERSION = 1;
const PREFIX = 'pd/access/';

export const ACCESS_KEYS: KeyRange = { start: utf8(PREFIX), end: prefixEnd(utf8(PREFIX)) };

export const accessKey = ({ kind, name }: AccessEntry): Uint8Array => utf8(`${PREFIX}${kind}/${name}`);

export const encodeAccess = ({ kind, name, version, fingerprints, read, write, isDeleted }: AccessEntry): Uint8Array =>
  encodeRecord(VERSION, [kind, name, version, fingerprints, read, write, isDeleted]);

export function decodeAccess(bytes: Uint8Array): AccessEntry {
  const [kind, name, version, fingerprints, read, write, isDeleted] = decodeRecord(
    bytes,
    'access entry',
    VERSION,
    7,
  ).fields;
  const texts = (list: unknown, what: string): string[] => fieldArray(list, what).map((one) => fieldText(one, what));
  return {
    kind: fieldText(kind, 'kind'),
    name: fieldText(name, 'name'),
    version: fieldInt(version, 'version'),
    fingerprints: texts(fingerprints, 'fingerprints'),
    read: texts(read, 'prefixes'),
    write: texts(write, 'prefixes'),
    isDeleted: isDeleted === true,
  };
}
