/** The rules that need more of a certificate than its fingerprint: its key, and whether a server uses it. The functions are pure. */
import type { AccessEntry, AccessTable, Certificate } from '../../meta/access.ts';
import { type Refusal, refuse } from '../schedule/verdict.ts';

export interface CertificateInUse {
  /** Such as `store 4`. */
  readonly holder: string;
  readonly certificate: Certificate;
  readonly isRoleMissing: boolean;
}

export interface KnownCertificates {
  /** The certificates that the request describes. */
  readonly shown: readonly Certificate[];
  /** Returns those with which a user has connected, in the order of their issue. */
  readonly seenOf: (user: string) => readonly Certificate[];
  /** The certificates that the change must leave working. */
  readonly inUse: readonly CertificateInUse[];
}

export const NO_CERTIFICATES: KnownCertificates = { shown: [], seenOf: () => [], inUse: [] };

/** Returns every certificate of a user that PD can describe, whether the user lists it or not. */
export const describedOf = (name: string, stored: AccessEntry | undefined, known: KnownCertificates): Certificate[] => [
  ...known.seenOf(name),
  ...(stored?.certificates ?? []),
  ...known.shown.filter((one) => one.name === name),
];

export const describe = (described: readonly Certificate[], fingerprint: string): Certificate | undefined =>
  described.find((one) => one.fingerprint === fingerprint);

export function isRevoked(table: AccessTable, described: readonly Certificate[], fingerprint: string): boolean {
  return table.isRevoked(fingerprint) || table.isRevoked(describe(described, fingerprint)?.keyFingerprint ?? '');
}

/**
 * Returns the key that is revoked together with a certificate of a user. A renewal often has the same key, so there is none while the
 * user keeps a certificate that may have it.
 */
export function keyToRevoke(
  after: AccessEntry,
  described: readonly Certificate[],
  fingerprint: string,
): string | undefined {
  const key = describe(described, fingerprint)?.keyFingerprint;
  const mayBeKept = after.fingerprints.some((kept) => (describe(described, kept)?.keyFingerprint ?? key) === key);
  return mayBeKept || after.isAcceptedByName === true ? undefined : key;
}

/** Refuses a new entry that would cut off one of the certificates in use. */
export function cutOffRefusal(entry: AccessEntry, { inUse }: KnownCertificates): Refusal | undefined {
  const revoked = [entry.name, ...entry.fingerprints];
  const hit = inUse.filter(({ certificate: { name, fingerprint, keyFingerprint }, isRoleMissing }) =>
    entry.kind === 'User'
      ? isRoleMissing && name === entry.name
      : revoked.includes(fingerprint) || revoked.includes(keyFingerprint),
  );
  const holders = hit.map(({ holder }) => holder).join(', ');
  if (hit.length === 0) {
    return undefined;
  }
  return entry.kind === 'User'
    ? refuse(
        'CertificateInUse',
        `a certificate with this name and no role would lose its rights, and is in use by ${holders}`,
        'choose another name, or first replace that certificate with one for OU=braid-role:admin',
      )
    : refuse(
        'CertificateInUse',
        `the key of this certificate is in use by ${holders}`,
        'first renew those certificates with a new key; "braid ctl user revoke --certificate FILE --force" cuts them off',
      );
}
