/** Where a certificate has its role: in its subject, as `OU=braid-role:read`, which every authority can issue. */
import { createHash, type X509Certificate } from 'node:crypto';
import type { TLSSocket } from 'node:tls';
import type { CallerRole, Gate, Identity } from '../../env/net.ts';
import { ROLES } from '../roles.ts';

export const ROLE_MARK = 'braid-role:';

/** Line ends and plus signs inside of values come escaped. */
const valuesOf = (subject: string, start: string): string[] =>
  subject.split(/\n| \+ /).flatMap((part) => (part.startsWith(start) ? [part.substring(start.length)] : []));

const roleWordsIn = (subject: string): string[] => valuesOf(subject.toLowerCase(), `ou=${ROLE_MARK}`);

/** Of several roles, the lowest counts. A missing or misspelled role gives no rights, and neither does `user` beside another role. */
export function roleIn({ subject = '' }: Partial<Pick<X509Certificate, 'subject'>>): CallerRole {
  const words = roleWordsIn(subject);
  if (words.length === 1 && words[0] === 'user') {
    return 'user';
  }
  const ranks = words.map((word) => ROLES.findIndex((role) => role === word));
  return ROLES[Math.min(...ranks)] ?? 'none';
}

const sha256 = (bytes: Uint8Array): string => createHash('sha256').update(bytes).digest('hex');

export const identityOf = (certificate: X509Certificate): Identity => ({
  role: roleIn(certificate),
  name: valuesOf(certificate.subject ?? '', 'CN=').join(),
  fingerprint: sha256(certificate.raw),
  keyFingerprint: sha256(certificate.publicKey.export({ type: 'spki', format: 'der' })),
  expiryMs: Date.parse(certificate.validTo),
  issuedMs: Math.max(0, Date.parse(certificate.validFrom)),
  isRoleMissing: roleWordsIn(certificate.subject ?? '').length === 0,
});

/** Asks the gate about a client whose certificate was accepted. */
export const admitTo = (gate: Gate, socket: TLSSocket): ReturnType<Gate['admit']> =>
  gate.admit(identityOf(socket.getPeerX509Certificate() as X509Certificate), socket);

/** Of the client at the other end; none unless its certificate was accepted. */
export function roleOf(socket: TLSSocket): CallerRole {
  const certificate = socket.getPeerX509Certificate();
  return certificate === undefined || !socket.authorized ? 'none' : roleIn(certificate);
}
