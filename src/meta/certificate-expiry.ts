/** Finds the certificates that expire soon. PD knows those of the servers and users, and only a command knows its own. */
import { isoTime } from '../base/iso-time.ts';
import { formatAge } from '../base/units.ts';

/** The same notice that the alert on `braid_tls_expiry_time_seconds` gives. */
export const CERTIFICATE_NOTICE_MS: number = 14 * 24 * 3_600_000;

type Problem = Readonly<Record<'code' | 'message' | 'hint', string>>;

export interface CertificateOwner {
  /** Such as `store 4` or `this client`. */
  readonly subject: string;
  readonly certificateExpiryUnixMs?: number | undefined;
  /** What to do about it. Default: the advice for a server. */
  readonly hint?: string;
  readonly caExpiryUnixMs?: number;
}

/** A CA that several processes share is reported once. */
export function certificateProblems(owners: readonly CertificateOwner[], nowMs: number, noticeMs: number): Problem[] {
  const problem = (what: string, expiryMs: number | undefined, hint: string): Problem[] => {
    if (expiryMs === undefined || expiryMs - nowMs > noticeMs) {
      return [];
    }
    const when =
      expiryMs > nowMs ? `expires in ${formatAge(expiryMs - nowMs)}` : `expired ${formatAge(nowMs - expiryMs)} ago`;
    const message = `${what} ${when} (${isoTime(expiryMs)})`;
    return [{ code: 'CertificateExpiring', message, hint }];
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
