/**
 * Remembers the certificates with which users have connected. Nobody registers those of a user that is accepted by name, but their
 * expiry must be reported and their keys must be revoked with the user.
 */
import { type Certificate, certificateOf } from '../../meta/access.ts';

/** The oldest are forgotten. */
const CERTIFICATES_PER_USER_MAX = 8;

export class SeenCertificates {
  readonly #byUser = new Map<string, readonly Certificate[]>();

  get all(): Certificate[] {
    return [...this.#byUser.values()].flat();
  }

  /** Returns them in the order of their issue. */
  of(user: string): readonly Certificate[] {
    return this.#byUser.get(user) ?? [];
  }

  add(certificate: Certificate): void {
    const known = this.of(certificate.name);
    if (!known.some(({ fingerprint }) => fingerprint === certificate.fingerprint)) {
      const sorted = [...known, { ...certificateOf(certificate), issuedMs: certificate.issuedMs }].sort(
        (a, b) => (a.issuedMs ?? 0) - (b.issuedMs ?? 0) || a.expiryMs - b.expiryMs,
      );
      this.#byUser.set(certificate.name, sorted.slice(-CERTIFICATES_PER_USER_MAX));
    }
  }
}
