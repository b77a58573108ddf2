/** Finds the certificates of a cluster that expire soon, for `braid ctl check`. */
import type { Problem } from '../../client/admin/admin-wire.ts';
import { formatAge } from '../text-form.ts';
import { readPem } from '../cert/read-pem.ts';

/** The same notice that the alert on `braid_tls_expiry_time_seconds` gives. */
export const CERTIFICATE_NOTICE_MS: number = 14 * 24 * 3_600_000;

export interface CertificateOwner {
  /** Such as `store 4` or `this client`. */
  readonly subject: string;
  readonly certificateExpiryUnixMs?: number | undefined;
  /** What to do about it. Default: the advice for a server. */
  readonly hint?: string;
  readonly caExpiryUnixMs?: number;
}

/** The connection has already loaded the file, so it holds a valid certificate. */
export function expiryOfFile(path: string): number {
  const { X509Certificate } = process.getBuiltinModule('node:crypto');
  return Date.parse(new X509Certificate(readPem(path)).validTo);
}

/** A CA that several processes share is reported once. */
export function certificateProblems(owners: readonly CertificateOwner[], nowMs: number, noticeMs: number): Problem[] {
  const problem = (what: string, expiryMs: number | undefined, hint: string): Problem[] => {
    if (expiryMs === undefined || expiryMs - nowMs > noticeMs) {
      return [];
    }
    const when =
      expiryMs > nowMs ? `expires in ${formatAge(expiryMs - nowMs)}` : `expired ${formatAge(nowMs - expiryMs)} ago`;
    const message = `${what} ${when} (${new Date(expiryMs).toISOString()})`;
    return [{ code: 'CertificateExpiring', message, hint, storeId: undefined, regionId: undefined }];
  };
  return [
    ...owners.flatMap(({ subject, certificateExpiryUnixMs, hint = 'renew its files; no restart is needed' }) =>
      problem(`the certificate of ${subject}`, certificateExpiryUnixMs, hint),
    ),
    ...[...new Set(owners.map(({ caExpiryUnixMs }) => caExpiryUnixMs))].flatMap((expiryMs) =>
      problem(
        'the CA certificate',
        expiryMs,
        'add a new CA to the CA file of every process, then renew all certificates',
      ),
    ),
  ];
}
